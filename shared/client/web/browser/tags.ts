/**
 * The tags in this file are the first byte of each encoded value. The file has no imports, because bundlers then inline
 * its constants, which saves bytes.
 */
export const UNDEFINED = 0;
export const NULL = 1;
export const FALSE = 2;
export const TRUE = 3;
export const NUMBER = 4;
export const INTEGER = 5;
export const NEGATIVE_INTEGER = 6;
export const TEXT = 7;
/** Marks a string that is stored as UTF-16, because it has an unpaired surrogate and so no UTF-8 form. */
export const TEXT_UTF16 = 8;
export const BYTES = 9;
export const BIGINT = 10;
export const NEGATIVE_BIGINT = 11;
export const ARRAY = 12;
export const OBJECT = 13;
export const MAP = 14;
export const SET = 15;
/** Marks an object without a prototype. */
export const DICTIONARY = 16;
/** Marks a missing element of a sparse array. */
export const HOLE = 17;
export const DATE = 18;
