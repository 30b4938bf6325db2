/** Finds the parameters of the public API that take options, in the declarations of the package's entry points. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import ts from "typescript";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/** A parameter that takes options. */
export interface OptionParameter {
  /** The entry point of a function or constructor, such as "./client", or else the type that has the method. */
  readonly owner: string;
  /** "open", "NodeHost.open" or "new MasterClient" in an entry point, or the name of the method. */
  readonly member: string;
  readonly position: number;
  /** The types of all parameters of the function, as they are written. */
  readonly types: readonly string[];
  /** The names of the options. */
  readonly names: readonly string[];
}

/** The declaration file of each entry point. */
export const ENTRY_POINTS: ReadonlyMap<string, string> = new Map(
  Object.entries<{ types?: string }>(JSON.parse(readFileSync(`${ROOT}package.json`, "utf8")).exports).flatMap(
    ([entry, { types }]) => (types === undefined ? [] : [[entry, ROOT + types.slice(2)] as const]),
  ),
);

/**
 * Returns the option parameters of all exported functions and classes, and of the types that they return or export.
 * Options are objects with an optional field, and whatever is named `options`.
 */
export function findOptionParameters(): OptionParameter[] {
  const options = { module: ts.ModuleKind.NodeNext, lib: ["lib.es2025.d.ts"], strict: true, types: [] };
  const program = ts.createProgram([...ENTRY_POINTS.values()], options);
  const walk = new Walk(program.getTypeChecker());
  for (const [entry, file] of ENTRY_POINTS) walk.entryPoint(entry, program.getSourceFile(file));
  return [...walk.found.values()];
}

class Walk {
  readonly found = new Map<string, OptionParameter>();
  readonly #checker: ts.TypeChecker;
  readonly #seen = new Set<ts.Type>();

  constructor(checker: ts.TypeChecker) {
    this.#checker = checker;
  }

  entryPoint(entry: string, file: ts.SourceFile | undefined): void {
    const checker = this.#checker;
    const module = file && checker.getSymbolAtLocation(file);
    for (const exported of module ? checker.getExportsOfModule(module) : []) {
      const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      if (!isPublic(symbol.declarations?.[0])) continue;
      if (symbol.flags & ts.SymbolFlags.Type) this.#type(checker.getDeclaredTypeOfSymbol(symbol));
      if (!(symbol.flags & (ts.SymbolFlags.Function | ts.SymbolFlags.Class))) continue;
      const value = checker.getTypeOfSymbol(symbol);
      this.#signatures(entry, exported.name, value.getCallSignatures());
      this.#signatures(entry, `new ${exported.name}`, value.getConstructSignatures());
      this.#members(entry, `${exported.name}.`, value);
    }
  }

  #type(type: ts.Type): void {
    if (this.#seen.has(type)) return;
    this.#seen.add(type);
    if (type.isUnionOrIntersection()) for (const part of type.types) this.#type(part);
    else if (type.symbol?.name === "Promise") this.#type(this.#checker.getAwaitedType(type) ?? type);
    else if (isPublic(type.symbol?.declarations?.[0])) this.#members(type.symbol.name, "", type);
  }

  #members(owner: string, prefix: string, type: ts.Type): void {
    for (const member of type.getProperties()) {
      if (!member.declarations?.some(isPublic)) continue;
      const value = this.#checker.getTypeOfSymbol(member).getNonNullableType();
      this.#signatures(owner, prefix + member.name, value.getCallSignatures());
      this.#type(value);
    }
  }

  #signatures(owner: string, member: string, signatures: readonly ts.Signature[]): void {
    for (const signature of signatures.filter(({ declaration }) => isPublic(declaration))) {
      this.#type(signature.getReturnType());
      const parameters = this.#parametersOf(signature);
      const types = parameters.map(({ type }) => this.#checker.typeToString(type));
      for (const [position, { name, type }] of parameters.entries()) {
        if (DATA.test(types[position] ?? "")) continue;
        const fields = (type.isUnion() ? type.types : [type])
          .filter(
            (one) =>
              !(one.flags & ts.TypeFlags.TypeParameter) &&
              !(one.symbol?.flags & ts.SymbolFlags.Class) &&
              !DATA.test(this.#checker.typeToString(one)),
          )
          .flatMap((one) => one.getProperties().filter(({ declarations }) => declarations?.some(isPublic)));
        if (name !== "options" && !fields.some(({ flags }) => flags & ts.SymbolFlags.Optional)) continue;
        const names = fields.map((field) => field.name);
        this.found.set(`${owner} ${member} ${position}`, { owner, member, position, types, names });
      }
    }
  }

  /** Expands a rest parameter such as `...args: Parameters<…>`. */
  #parametersOf(signature: ts.Signature): { name: string; type: ts.Type }[] {
    return signature.parameters.flatMap((parameter) => {
      const type = this.#checker.getTypeOfSymbol(parameter);
      const types = this.#checker.isTupleType(type) ? this.#checker.getTypeArguments(type as ts.TypeReference) : [type];
      return types.map((one) => ({ name: parameter.name, type: one.getNonNullableType() }));
    });
  }
}

/** Types with optional fields that are no options: code of the application, and messages that Drumline creates. */
const DATA =
  /^(App|KitDisk|Env|Bus|Files|PeerRules|ErrorSource|Object(Definition|Call|Listing)|\w+(Context|Handler|Host))\b/;

function isPublic(declaration: ts.Declaration | undefined): boolean {
  if (declaration === undefined || !declaration.getSourceFile().fileName.startsWith(`${ROOT}dist/`)) return false;
  if (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier) return false;
  return !ts.getJSDocTags(declaration).some(({ tagName }) => tagName.text === "internal");
}
