/**
 * Compares two reports of `deploy/build/gen-api.mjs --whole`: would a program written for the old interface compile and run
 * with the new one? Types that programs pass in may accept more values than before; types that programs receive may
 * have more members, kinds and codes. Everything else is a difference.
 */
import ts from "typescript";

/** The direction of a value: programs pass it in (options, callbacks) or receive it (results, events). */
type Way = "given" | "got";

interface Api {
  /** Exported names of each entry of the package. */
  readonly entries: ReadonlyMap<string, ReadonlySet<string>>;
  /** Types by name; the static side of a class is `static Name`. */
  readonly types: ReadonlyMap<string, ts.TypeNode>;
}

interface Signature {
  readonly parameters: readonly ts.ParameterDeclaration[];
  readonly result: ts.TypeNode | undefined;
}

interface Member {
  readonly optional: boolean;
  /** Only for a property. */
  readonly type: ts.TypeNode | undefined;
  /** Only for a method: its signature, or several if it is overloaded. */
  readonly signatures: readonly Signature[];
}

const NOTHING: ReadonlySet<string> = new Set(["undefined", "null", "void"]);
const NOT_EXPORTED = "not exported";

export function parseApi(report: string): Api {
  const entries = new Map<string, Set<string>>();
  const declared: [name: string, text: string][] = [];
  let names = new Set<string>();
  for (const block of report.split("\n\n")) {
    const [head = "", ...members] = block.trim().split("\n");
    if (head.startsWith("== ")) {
      names = new Set();
      entries.set(head.slice(3), names);
    }
    const [, kind, name = ""] = /^(class|interface|type|function|const) (\w+)/.exec(head) ?? [];
    if (kind === undefined) continue;
    names.add(name);
    const literal = (lines: readonly string[]): string => `{ ${lines.join("; ")} }`;
    const isStatic = (line: string): boolean => /^ {2}(static |new )/.test(line);
    if (kind === "class") {
      declared.push([name, literal(members.filter((line) => !isStatic(line)))]);
      const statics = members.filter(isStatic).map((line) => line.replace(/^ {2}static /, ""));
      declared.push([`static ${name}`, literal(statics)]);
    } else if (kind === "interface") declared.push([name, literal(members)]);
    else if (kind === "type") declared.push([name, head.slice(head.indexOf("=") + 1)]);
    else if (kind === "const") declared.push([`static ${name}`, literal(members.map((line) => `${line}: unknown`))]);
    else {
      const calls = [head, ...members].map((line) => line.slice(`function ${name}`.length));
      declared.push([`static ${name}`, literal(calls)]);
    }
  }
  const source = declared.map(([, text], at) => `type T${at} = ${text};`).join("\n");
  const file = ts.createSourceFile("api.ts", source, ts.ScriptTarget.ES2025, true);
  const types = new Map<string, ts.TypeNode>();
  file.statements.forEach((statement, at) => {
    const [name] = declared[at] ?? [];
    if (name === undefined || !ts.isTypeAliasDeclaration(statement))
      throw new Error(`cannot read ${statement.getText()}`);
    // Exported types come first. A type of the same name that is not exported is ignored.
    if (!types.has(name)) types.set(name, statement.type);
  });
  return { entries, types };
}

/** Returns what an old program would lose, one line each: `ReplicaConfig.electionTicks is removed`. */
export function compareApis(old: Api, now: Api): string[] {
  return new Comparison(old, now).run();
}

class Comparison {
  readonly #old: Api;
  readonly #now: Api;
  /** Named types already compared, once per direction. */
  readonly #done = new Set<string>();
  readonly #found = new Set<string>();
  /** New required members that programs would have to add, by the named type that contains them. */
  readonly #demanded: [type: string, line: string][] = [];

  constructor(old: Api, now: Api) {
    this.#old = old;
    this.#now = now;
  }

  run(): string[] {
    for (const [entry, names] of this.#old.entries) {
      if (entry === NOT_EXPORTED) continue;
      for (const name of names) {
        if (this.#now.entries.get(entry)?.has(name) !== true) this.#found.add(`${name} is not exported by ${entry}`);
        else if (this.#old.types.has(`static ${name}`)) this.#named(`static ${name}`, name, "got");
      }
    }
    // Types that no exported function accepts or returns; programs can still refer to them by name.
    for (const name of [...this.#old.entries].flatMap(([entry, names]) => (entry === NOT_EXPORTED ? [] : [...names]))) {
      if (!this.#done.has(`given ${name}`)) this.#named(name, name, "got");
    }
    for (const [type, line] of this.#demanded) if (!this.#done.has(`got ${type}`)) this.#found.add(line);
    return [...this.#found].sort();
  }

  #named(name: string, where: string, way: Way): void {
    const key = `${way} ${name}`;
    const [old, now] = [this.#old.types.get(name), this.#now.types.get(name)];
    if (this.#done.has(key) || old === undefined || now === undefined) return;
    this.#done.add(key);
    this.#compare(old, now, { where, way, type: name });
  }

  #compare(old: ts.TypeNode, now: ts.TypeNode, at: Place): void {
    const [from, to] = [bare(old), bare(now)];
    const name = nameOf(from);
    const [olds, nows] = [partsOf(this.#old, from), partsOf(this.#now, to)];
    if (name !== undefined && name === nameOf(to)) {
      if (this.#old.types.has(name) && this.#now.types.has(name)) this.#named(name, name, at.way);
      else this.#arguments(from, to, at);
    } else if (olds.length > 1 || nows.length > 1) this.#unions(olds, nows, at);
    else this.#single(olds[0] ?? from, nows[0] ?? to, at);
  }

  #arguments(old: ts.TypeNode, now: ts.TypeNode, at: Place): void {
    const [from, to] = [argumentsOf(old), argumentsOf(now)];
    from.forEach((argument, i) => {
      const other = to[i];
      if (other === undefined) this.#differs(old, now, at);
      else this.#compare(argument, other, at);
    });
  }

  #unions(olds: readonly ts.TypeNode[], nows: readonly ts.TypeNode[], at: Place): void {
    const kinds = new Set(olds.map((part) => this.#kindOf(this.#old, part)));
    const paired = new Set<ts.TypeNode>();
    for (const part of olds) {
      const other = this.#partner(part, nows, at.way);
      if (other !== undefined) {
        paired.add(other);
        this.#compare(part, other, at);
      } else if (at.way === "given" || !NOTHING.has(part.getText())) {
        this.#found.add(`${at.where}: ${part.getText()} is removed`);
      }
    }
    if (at.way === "given") return;
    for (const part of nows) {
      const isMore = kinds.has(this.#kindOf(this.#now, part)) && !NOTHING.has(part.getText());
      const isKnown = paired.has(part) || olds.some((old) => accepts(old, part));
      if (!isKnown && !isMore) this.#found.add(`${at.where}: may also be ${part.getText()}`);
    }
  }

  /**
   * The corresponding part of the other union: the one with the same text or name, the same distinguishing member, or
   * a wider one that accepts it.
   */
  #partner(part: ts.TypeNode, others: readonly ts.TypeNode[], way: Way): ts.TypeNode | undefined {
    const name = nameOf(part);
    const [head, mark] = [headOf(part), this.#markOf(this.#old, part)];
    return (
      others.find((other) => other.getText() === part.getText()) ??
      others.find((other) => name !== undefined && nameOf(other) === name) ??
      others.find((other) => head !== undefined && headOf(other) === head) ??
      others.find((other) => this.#markOf(this.#now, other) === mark) ??
      others.find((other) => way === "given" && accepts(other, part))
    );
  }

  /** Identifies an object type by its first member with a literal type, such as `kind: "memory"`. */
  #markOf(api: Api, part: ts.TypeNode): string {
    const type = resolved(api, part);
    if (!ts.isTypeLiteralNode(type))
      return this.#kindOf(api, part) === "literal" ? type.getText() : this.#kindOf(api, part);
    const mark = type.members.find(
      (member) => ts.isPropertySignature(member) && member.type !== undefined && ts.isLiteralTypeNode(member.type),
    );
    return `object ${mark?.getText().replace(/^readonly |[;,]$/g, "") ?? ""}`;
  }

  #kindOf(api: Api, part: ts.TypeNode): string {
    const type = resolved(api, part);
    if (ts.isTypeLiteralNode(type)) return "object";
    if (ts.isLiteralTypeNode(type) && !NOTHING.has(type.getText())) return "literal";
    if (ts.isFunctionTypeNode(type)) return "function";
    if (elementOf(type) !== undefined) return "list";
    return nameOf(type) ?? type.getText();
  }

  #single(old: ts.TypeNode, now: ts.TypeNode, at: Place): void {
    const [from, to] = [resolved(this.#old, old), resolved(this.#now, now)];
    const [element, other] = [elementOf(from), elementOf(to)];
    const [calls, others] = [signatureOf(from), signatureOf(to)];
    const [wide, narrow] = at.way === "given" ? [to, from] : [from, to];
    if (element !== undefined && other !== undefined) {
      if (!isReadonly(wide) && isReadonly(narrow)) this.#found.add(`${at.where}: the list is read only`);
      this.#compare(element, other, at);
    } else if (calls !== undefined && others !== undefined) this.#signatures([calls], [others], at);
    else if (ts.isTypeLiteralNode(from) && ts.isTypeLiteralNode(to)) this.#objects(from, to, at);
    else if (!accepts(wide, narrow)) this.#differs(old, now, at);
    else if (from.getText() === to.getText()) this.#namesIn(from, at.way);
  }

  /** Intersections, mapped and conditional types are compared as text, which does not show what the names in it mean. */
  #namesIn(node: ts.Node, way: Way): void {
    const name = ts.isTypeReferenceNode(node) ? node.typeName.getText() : undefined;
    if (name !== undefined) this.#named(name, name, way);
    node.forEachChild((child) => this.#namesIn(child, ts.isParameter(child) ? opposite(way) : way));
  }

  #differs(old: ts.TypeNode, now: ts.TypeNode, { where }: Place): void {
    this.#found.add(`${where}: is ${now.getText()}, was ${old.getText()}`);
  }

  #objects(old: ts.TypeLiteralNode, now: ts.TypeLiteralNode, at: Place): void {
    const [from, to] = [membersOf(old), membersOf(now)];
    for (const [name, member] of from) {
      const where = name === "" ? at.where : `${at.where}.${name}`;
      const other = to.get(name);
      if (other === undefined) {
        this.#found.add(`${where} is removed`);
        continue;
      }
      if (at.way === "given" && member.optional && !other.optional) this.#found.add(`${where} is required`);
      if (at.way === "got" && !member.optional && other.optional) this.#found.add(`${where} may be absent`);
      this.#members(member, other, { ...at, where });
    }
    for (const [name, { optional }] of to) {
      if (optional || from.has(name)) continue;
      if (at.way === "given") this.#demanded.push([at.type, `${at.where}.${name} is required`]);
    }
  }

  #members(old: Member, now: Member, at: Place): void {
    const [from, to] = [callsOf(this.#old, old), callsOf(this.#now, now)];
    if (old.type !== undefined && now.type !== undefined) this.#compare(old.type, now.type, at);
    else if (from.length === 0 || to.length === 0)
      this.#found.add(`${at.where}: one of property and method became the other`);
    else this.#signatures(from, to, at);
  }

  /** Compares overloads in order; the new interface may have more. */
  #signatures(old: readonly Signature[], now: readonly Signature[], at: Place): void {
    old.forEach((signature, i) => {
      const other = now[i];
      if (other === undefined) this.#found.add(`${at.where}: an overload is removed`);
      else this.#signature(signature, other, at);
    });
  }

  #signature(old: Signature, now: Signature, at: Place): void {
    const inwards = opposite(at.way);
    if (at.way === "got" && old.parameters.some((parameter) => !isOptional(parameter) && this.#isInner(parameter)))
      return;
    old.parameters.forEach((parameter, i) => {
      const other = now.parameters[i];
      const where = `${at.where}(${parameter.name.getText()})`;
      if (other === undefined) this.#found.add(`${where} is removed`);
      else {
        if (inwards === "given" && isOptional(parameter) && !isOptional(other)) this.#found.add(`${where} is required`);
        if (inwards === "got" && !isOptional(parameter) && isOptional(other)) this.#found.add(`${where} may be absent`);
        if (parameter.type && other.type) this.#compare(parameter.type, other.type, { ...at, where, way: inwards });
      }
    });
    for (const parameter of now.parameters.slice(old.parameters.length)) {
      const where = `${at.where}(${parameter.name.getText()})`;
      if (inwards === "given" && !isOptional(parameter)) this.#found.add(`${where} is required`);
    }
    if (old.result && now.result) this.#compare(old.result, now.result, at);
  }

  /** True for a parameter whose type is not exported: only the package itself can make such a call. */
  #isInner({ type }: ts.ParameterDeclaration): boolean {
    const name = type === undefined ? undefined : nameOf(type);
    return name !== undefined && this.#old.entries.get(NOT_EXPORTED)?.has(name) === true;
  }
}

interface Place {
  readonly where: string;
  readonly way: Way;
  /** Name of the declared type that contains `where`. */
  readonly type: string;
}

/** Returns the first member of an object type, if that member is a choice of literals, such as `kind: "a" | "b"`. */
function headOf(type: ts.TypeNode): string | undefined {
  const [first] = ts.isTypeLiteralNode(type) ? type.members : [];
  const choice = first !== undefined && ts.isPropertySignature(first) ? first.type : undefined;
  const isChoice = choice !== undefined && ts.isUnionTypeNode(choice) && choice.types.every(ts.isLiteralTypeNode);
  return isChoice ? first?.getText() : undefined;
}

function opposite(way: Way): Way {
  return way === "got" ? "given" : "got";
}

function bare(type: ts.TypeNode): ts.TypeNode {
  return ts.isParenthesizedTypeNode(type) ? bare(type.type) : type;
}

function nameOf(type: ts.TypeNode): string | undefined {
  return ts.isTypeReferenceNode(type) ? type.typeName.getText() : undefined;
}

function argumentsOf(type: ts.TypeNode): readonly ts.TypeNode[] {
  return ts.isTypeReferenceNode(type) ? (type.typeArguments ?? []) : [];
}

/** The type that a name refers to, if the report declares it. */
function resolved(api: Api, type: ts.TypeNode): ts.TypeNode {
  const plain = bare(type);
  const name = nameOf(plain);
  const target = name === undefined ? undefined : api.types.get(name);
  return target === undefined ? plain : resolved(api, target);
}

/** The parts of a union, including those of named unions inside it. */
function partsOf(api: Api, type: ts.TypeNode): ts.TypeNode[] {
  const target = resolved(api, type);
  return ts.isUnionTypeNode(target) ? target.types.flatMap((part) => partsOf(api, part)) : [bare(type)];
}

function elementOf(type: ts.TypeNode): ts.TypeNode | undefined {
  if (ts.isTypeOperatorNode(type)) return elementOf(bare(type.type));
  return ts.isArrayTypeNode(type) ? type.elementType : undefined;
}

function isReadonly(type: ts.TypeNode): boolean {
  return ts.isTypeOperatorNode(type) && type.operator === ts.SyntaxKind.ReadonlyKeyword;
}

function isOptional({ questionToken, dotDotDotToken }: ts.ParameterDeclaration): boolean {
  return questionToken !== undefined || dotDotDotToken !== undefined;
}

function signatureOf(type: ts.TypeNode): Signature | undefined {
  return ts.isFunctionTypeNode(type) ? { parameters: type.parameters, result: type.type } : undefined;
}

function callsOf(api: Api, { type, signatures }: Member): readonly Signature[] {
  const call = type === undefined ? undefined : signatureOf(resolved(api, type));
  return call === undefined ? signatures : [call];
}

/** Members by name. Call signatures have the name "", construct signatures the name "new". */
function membersOf(type: ts.TypeLiteralNode): Map<string, Member> {
  const members = new Map<string, Member>();
  for (const member of type.members) {
    const isCall = ts.isMethodSignature(member) || ts.isCallSignatureDeclaration(member);
    const isNew = ts.isConstructSignatureDeclaration(member);
    const name = isNew ? "new" : (member.name?.getText() ?? "");
    const optional = member.questionToken !== undefined;
    if (isCall || isNew) {
      const signature = { parameters: [...member.parameters], result: member.type };
      members.set(name, {
        optional,
        type: undefined,
        signatures: [...(members.get(name)?.signatures ?? []), signature],
      });
    } else if (ts.isPropertySignature(member)) members.set(name, { optional, type: member.type, signatures: [] });
  }
  return members;
}

/** True if the simple type `wide` accepts every value of `narrow`. */
function accepts(wide: ts.TypeNode, narrow: ts.TypeNode): boolean {
  const [to, from] = [bare(wide).getText(), bare(narrow).getText()];
  if (to === from || to === "unknown" || to === "any" || from === "any") return true;
  if (to === "string") return /^["`]/.test(from);
  if (to === "number") return /^-?\d/.test(from);
  if (to === "boolean") return from === "true" || from === "false";
  return to === "void" || to === `Readonly${from}`;
}
