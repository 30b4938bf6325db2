/**
 * Derives from proto/*.proto what pbjs does not: the types of sent and received messages, the methods of the services,
 * and the conversions of `toPlain` and `truncateTexts` in shared/wire/plain.ts, which explains the @ rules of a field.
 *
 * The conversions are generated code, and not one loop over the fields, because masters store a million rows of reports.
 * V8 turns an object into a larger and slower dictionary if a loop adds many keys to it.
 */
import protobuf from "protobufjs";

/** In these messages, and in all that they contain, every string and every list is bounded even without a rule. */
const BOUNDED = ["HostDelta", "HostResult", "ReportReply", "RegistryView", "RegistryChange", "DiscoverReply"];
/** The rules that this file implements. Any other rule names a function. */
const BUILT_IN = ["skip", "optional", "with", "required", "orEmpty", "orUndefined", "max", "truncated"];
const SCALAR_TYPES = { string: "string", bool: "boolean", bytes: "Uint8Array" };

/** Returns JavaScript to append to the output of pbjs, and the declarations of both. */
export function generate(files) {
  const root = new protobuf.Root();
  root.loadSync(files, { alternateCommentMode: true, preferTrailingComment: true }).resolveAll();
  const items = root.lookup("drumline.v1").nestedArray;
  const [messages, enums, services] = [protobuf.Type, protobuf.Enum, protobuf.Service].map((kind) =>
    items.filter((item) => item instanceof kind),
  );
  const bounded = new Set(BOUNDED.flatMap((name) => messagesWithin(root.lookupType(name))));
  const needs = { rules: new Set(), limits: new Set() };
  const plainFieldsOf = (message) =>
    message.fieldsArray
      .filter((field) => !rulesOf(field).skip && !isAlternative(field))
      .map((field) => plainField(field, bounded.has(message), needs));
  const plain = messages.map((message) => ({ name: message.name, fields: plainFieldsOf(message) }));
  const withTexts = messages.filter(hasTexts);

  const js = `
const { v1 } = drumline;
export const services = {
${lines(services, (service) => `${service.name}: {\n${lines(service.methodsArray, methodCode)}\n},`)}
};
export function createToPlain(rules, limits) {
const toPlain = {
${lines(plain, ({ name, fields }) => `${name}(m) {\n${conversionCode(fields)}\n},`)}
};
return toPlain;
}
export function createTruncateTexts(truncate, limits) {
const truncateTexts = {
${lines(withTexts, ({ name, fieldsArray }) => `${name}: (m) => ({ ${fieldsArray.map(truncationCode).join(", ")} }),`)}
};
return truncateTexts;
}
`;
  const types = `import type { Reader, Writer } from "protobufjs";
/** What may be sent. A field that is left out arrives as 0, as an empty value, or as null if it is a message. */
export namespace Sent {
${lines(messages, ({ name, fieldsArray }) => `interface ${name} {\n${lines(fieldsArray, sentField)}\n}`)}
}
/** Decoded messages. Their zeros and empty strings are on their prototype, so a spread does not copy them. */
export namespace Received {
${lines(messages, ({ name, fieldsArray }) => `interface ${name} {\n${lines(fieldsArray, receivedField)}\n}`)}
}
export interface MessageType<Sent, Received> {
/** Returns the message as a receiver would see it, without encoding it. */
fromObject(message: Sent): Received;
encode(message: Sent, writer?: Writer): Writer;
decode(reader: Reader | Uint8Array, length?: number): Received;
}
export namespace drumline.v1 {
${lines(messages, ({ name }) => `const ${name}: MessageType<Sent.${name}, Received.${name}>;`)}
${lines(enums, ({ name, values }) => `const ${name}: ${JSON.stringify(values)};`)}
}
export interface Rpc<Request, Reply, Stream extends boolean> {
path: string; request: Request; reply: Reply; responseStream: Stream;
}
export const services: {
${lines(services, (service) => `${service.name}: {\n${lines(service.methodsArray, methodType)}\n};`)}
};
export type Rules = ${[...needs.rules].map((rule) => `{ ${rule} }`).join("\n& ")};
export type Limits = Readonly<Record<${[...needs.limits].map((limit) => `"${limit}"`).join(" | ")}, number>>;
export namespace Plain {
${lines(plain, ({ name, fields }) => `interface ${name}<R extends Rules> {\n${lines(fields, ({ type }) => type)}\n}`)}
}
export interface ToPlain<R extends Rules> {
${lines(plain, ({ name }) => `${name}: (message: Received.${name}) => Plain.${name}<R>;`)}
}
export function createToPlain<R extends Rules>(rules: R, limits: Limits): ToPlain<R>;
export function createTruncateTexts(truncate: (text: string, charsMax: number) => string, limits: Record<"wireTextCharsMax" | "wireNameCharsMax", number>): {
${lines(withTexts, ({ name }) => `${name}: (message: Sent.${name}) => Sent.${name};`)}
};
`;
  return { js, types };
}

function lines(items, lineOf) {
  return items.map(lineOf).join("\n");
}

function isMessage(field) {
  return field.resolvedType instanceof protobuf.Type;
}

/** True if a decoded message has null in a field that was not sent. proto3 makes an `optional` field a oneof. */
function isNullable(field) {
  return !field.repeated && !field.map && (isMessage(field) || field.partOf !== null);
}

/** True for a member of a oneof. Its plain form is a union, which is converted by hand. */
function isAlternative(field) {
  return field.partOf !== null && !field.options?.proto3_optional;
}

function messagesWithin(message) {
  return [message, ...message.fieldsArray.filter(isMessage).flatMap((field) => messagesWithin(field.resolvedType))];
}

/** Returns the comment of a field if it consists of rules. */
function commentOf(field) {
  return /^[@"]/.test(field.comment) ? field.comment : "";
}

/** Parses the comment `@name @max(2)` to { name: true, max: "2" }. */
function rulesOf(field) {
  const found = commentOf(field).matchAll(/@(\w+)(?:\((\w+)\))?/g);
  return Object.fromEntries(found.map(([, name, argument = true]) => [name, argument]));
}

function itemType(field, namespace) {
  return isMessage(field) ? `${namespace}.${field.resolvedType.name}` : (SCALAR_TYPES[field.type] ?? "number");
}

function fieldType(field, item) {
  return field.map ? `Record<string, ${item}>` : field.repeated ? `${item}[]` : item;
}

function sentField(field) {
  const type = fieldType(field, itemType(field, "Sent"));
  return `${field.name}?: ${field.repeated ? "readonly " : ""}${type} | null | undefined;`;
}

function receivedField(field) {
  return `${field.name}: ${fieldType(field, itemType(field, "Received"))}${isNullable(field) ? " | null" : ""};`;
}

function methodKey({ name }) {
  return name[0].toLowerCase() + name.slice(1);
}

function methodCode(method) {
  const { parent, name, requestType, responseType, responseStream = false } = method;
  const path = `/drumline.v1.${parent.name}/${name}`;
  return `${methodKey(method)}: { path: "${path}", request: v1.${requestType}, reply: v1.${responseType}, responseStream: ${responseStream} },`;
}

function methodType(method) {
  const { requestType, responseType, responseStream = false } = method;
  return `${methodKey(method)}: Rpc<typeof drumline.v1.${requestType}, typeof drumline.v1.${responseType}, ${responseStream}>;`;
}

/**
 * Returns the value, the condition and the declaration of one field of a plain object. Adds the functions and limits that the code uses
 * to `needs`, so that the compiler refuses a misspelled rule.
 */
function plainField(field, isBounded, needs) {
  const { name } = field;
  const rules = rulesOf(field);
  const [what = `"${name}"`, itemWhat = what] = commentOf(field).match(/"[^"]*"/g) ?? [];
  const isBoundedString = isBounded && field.type === "string";
  const rule = Object.keys(rules).find((one) => !BUILT_IN.includes(one)) ?? (isBoundedString && "optionalName");
  let convert = (value) => value;
  let type = itemType(field, "Received");
  if (field.map) type = fieldType(field, type);
  if (rule) {
    needs.rules.add(`${rule}: (value: ${type}, what: string) => unknown`);
    convert = (value) => `rules.${rule}(${value}, ${itemWhat})`;
    type = `ReturnType<R["${rule}"]>`;
  } else if (isMessage(field)) {
    convert = (value) => `toPlain.${field.resolvedType.name}(${value})`;
    type = `${itemType(field, "Plain")}<R>`;
  } else if (rules.optional && field.type === "bool") type = "true";

  let value = `m.${name}`;
  if (rules.required) value = `rules.required(${value}, ${what})`;
  if (rules.orEmpty) value = `${value} ?? new v1.${field.resolvedType.name}()`;
  if (field.repeated && isBounded) {
    const { max = "wireListMax" } = rules;
    const isNumber = /^\d+$/.test(max);
    if (!isNumber) needs.limits.add(max);
    value = `rules.list(${value}, ${isNumber ? max : `limits.${max}`}, ${what})`;
  }
  if (!field.repeated) value = convert(value);
  else if (convert("x") !== "x") value = `${value}.map((x) => ${convert("x")})`;
  if (field.repeated) type = `${type}[]`;

  if (rules.orUndefined)
    return { name, value: `m.${name} ? ${value} : undefined`, type: `${name}: ${type} | undefined;` };

  const mayBeAbsent = rules.optional || (isNullable(field) && !rules.required && !rules.orEmpty);
  const needed = mayBeAbsent ? [field] : [];
  if (rules.with) needed.push(field.parent.fields[protobuf.util.camelCase(rules.with)]);
  const condition = needed.map(presenceCode).join(" && ");
  return { name, value, condition, type: `${name}${condition && "?"}: ${type};` };
}

/** The fields before the first optional one form a literal. The others are assigned, which is faster than spreads. */
function conversionCode(fields) {
  const optionalAt = fields.findIndex(({ condition }) => condition);
  const literal = optionalAt === -1 ? fields : fields.slice(0, optionalAt);
  const assignment = ({ name, value, condition }) =>
    `${condition ? `if (${condition}) ` : ""}plain.${name} = ${value};`;
  return `const plain = { ${literal.map(({ name, value }) => `${name}: ${value}`).join(", ")} };
${lines(fields.slice(literal.length), assignment)}
return plain;`;
}

function presenceCode(field) {
  return `m.${field.name}${field.repeated ? ".length > 0" : isNullable(field) ? " !== null" : ""}`;
}

function hasTexts(message) {
  return messagesWithin(message).some(({ fieldsArray }) => fieldsArray.some(charsMaxCode));
}

function charsMaxCode(field) {
  const { text, truncated } = rulesOf(field);
  return text ? "limits.wireTextCharsMax" : truncated && "limits.wireNameCharsMax";
}

/** Returns the property that copies a field, with its strings truncated. */
function truncationCode(field) {
  const { name, repeated, resolvedType } = field;
  const isNested = isMessage(field) && hasTexts(resolvedType);
  if (!isNested && !charsMaxCode(field)) return `${name}: m.${name}`;
  const cut = (value) =>
    isNested ? `truncateTexts.${resolvedType.name}(${value})` : `truncate(${value}, ${charsMaxCode(field)})`;
  return `${name}: m.${name} && ${repeated ? `m.${name}.map((x) => ${cut("x")})` : cut(`m.${name}`)}`;
}
