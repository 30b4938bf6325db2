/**
 * Writes test/repo/api.txt: every symbol that the package exports, with its members and their types, as declared
 * in the compiled .d.ts files, and the defaults of all options. Every change of the public interface shows up as a change
 * of that file.
 *
 *   node deploy/build/gen-api.mjs                 writes test/repo/api.txt from dist
 *   node deploy/build/gen-api.mjs --print <dist>  prints the text for that directory (used by a test)
 *   node deploy/build/gen-api.mjs --whole <dist>  also prints types that exported ones refer to without being exported
 *   node deploy/build/gen-api.mjs --undocumented <dist>  prints exported symbols and methods without a comment
 *
 * `npm run docs` runs it. Do that whenever an exported declaration changes.
 */
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import ts from "typescript";
import { defaultLines } from "./option-defaults.mjs";

const root = resolve(import.meta.dirname, "..", "..");
const ENTRIES = [
  ["drumline", "nodehost/index.d.ts"],
  ["drumline/client", "shared/client/index.d.ts"],
  ["drumline/kv", "nodehost/kv.d.ts"],
  ["drumline/objects", "nodehost/objects.d.ts"],
  ["drumline/objects/testing", "nodehost/testkit/test-objects.d.ts"],
  ["drumline/react", "shared/client/web/react/index.d.ts"],
  ["drumline/server", "deploy/server/index.d.ts"],
  ["drumline/testing", "nodehost/testing.d.ts"],
  // This entry comes last, because test/compat/api.ts compares the first export of each name, and `drumline/objects`
  // also exports a `connect`.
  ["drumline/browser", "shared/client/web/browser/index.d.ts"],
];
const FORMAT = ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope;
const HEAD = `The public interface of the package: generated from the compiled declarations by "node deploy/build/gen-api.mjs"
(after "npm run build"); a test compares. Names are as exported; types of other files are named without their path.
`;
/** Many unrelated things in the code have these names, so only the documented defaults of such options are listed. */
const COMMON_NAMES = new Set(["kind", "name"]);

/** True for members of the public interface: not private, not @internal, no computed name. */
function isPublic(symbol) {
  if (symbol.name.startsWith("#") || symbol.name === "prototype") return false;
  const flags = symbol.valueDeclaration === undefined ? 0 : ts.getCombinedModifierFlags(symbol.valueDeclaration);
  if ((flags & ts.ModifierFlags.Private) !== 0) return false;
  return !symbol.getJsDocTags().some((tag) => tag.name === "internal");
}

/** The name as written in source code; TypeScript reports well-known symbols as `__@asyncIterator@123`. */
function nameOf(symbol) {
  const known = /^__@(\w+)@/.exec(symbol.name);
  if (known !== null) return `[Symbol.${known[1]}]`;
  return /^[\w$]+$/.test(symbol.name) ? symbol.name : JSON.stringify(symbol.name);
}

/** True if this package declares the symbol, not Node or the language (such as the members of Error). */
function isOurs(symbol, dist) {
  const file = symbol.declarations?.[0]?.getSourceFile().fileName;
  return file === undefined || file.startsWith(dist);
}

function readable(text) {
  // TypeScript expands the alias ErrorCode into its long union; this restores the name.
  return text.replaceAll(/import\("[^"]*"\)\./g, "").replaceAll(/"DL_ERR_\w+"( \| "DL_ERR_\w+"){8,}/g, "ErrorCode");
}

class Report {
  constructor(dist) {
    this.dist = resolve(dist);
    const rootNames = ENTRIES.map(([, path]) => join(this.dist, path));
    this.program = ts.createProgram({
      rootNames,
      options: {
        module: ts.ModuleKind.NodeNext,
        moduleResolution: ts.ModuleResolutionKind.NodeNext,
        target: ts.ScriptTarget.ES2025,
        lib: ["lib.es2025.d.ts", "lib.esnext.disposable.d.ts"],
        types: ["node"],
        typeRoots: [join(root, "node_modules/@types")],
        strict: true,
        skipLibCheck: true,
        noEmit: true,
      },
    });
    this.checker = this.program.getTypeChecker();
  }

  /** Exported symbols of an entry as [name, symbol], sorted. */
  exportsOf(path) {
    const file = this.program.getSourceFile(join(this.dist, path));
    const symbol = this.checker.getSymbolAtLocation(file);
    return this.checker
      .getExportsOfModule(symbol)
      .map((found) => [
        found.name,
        (found.flags & ts.SymbolFlags.Alias) === 0 ? found : this.checker.getAliasedSymbol(found),
      ])
      .sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /** Members of a class or interface, including those inherited from this package. */
  membersOf(symbol) {
    const type = this.checker.getDeclaredTypeOfSymbol(symbol);
    const own = this.checker.getPropertiesOfType(type);
    return own.filter((member) => isPublic(member) && isOurs(member, this.dist));
  }

  staticsOf(symbol) {
    const type = this.checker.getTypeOfSymbol(symbol);
    return this.checker.getPropertiesOfType(type).filter((member) => isPublic(member) && isOurs(member, this.dist));
  }

  text(type) {
    return readable(this.checker.typeToString(type, undefined, FORMAT));
  }

  memberLines(members, prefix) {
    return members.flatMap((member) => {
      const type = this.checker.getTypeOfSymbol(member);
      const optional = (member.flags & ts.SymbolFlags.Optional) === 0 ? "" : "?";
      const bare = this.checker.getNonNullableType(type);
      if ((member.flags & ts.SymbolFlags.Method) === 0)
        return [`  ${prefix}${nameOf(member)}${optional}: ${this.text(type)}`];
      return bare.getCallSignatures().map((signature) => {
        return `  ${prefix}${nameOf(member)}${optional}${this.signatureText(signature)}`;
      });
    });
  }

  signatureText(signature, kind) {
    return readable(this.checker.signatureToString(signature, undefined, FORMAT, kind));
  }

  /** The public constructors of a class; none if only the package creates its objects. */
  constructorLines(symbol) {
    const signatures = this.checker.getTypeOfSymbol(symbol).getConstructSignatures();
    const open = signatures.filter(({ declaration }) => {
      return declaration === undefined || (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Private) === 0;
    });
    const isInternal = ({ declaration }) =>
      declaration !== undefined && ts.getJSDocTags(declaration).some((tag) => tag.tagName.text === "internal");
    // An internal overload beside a public one is not part of the interface.
    const shown = open.every(isInternal) ? open : open.filter((signature) => !isInternal(signature));
    return shown.map((signature) => `  ${this.signatureText(signature, ts.SignatureKind.Construct)}`);
  }

  linesOf(name, symbol) {
    const { flags } = symbol;
    if ((flags & ts.SymbolFlags.Class) !== 0) {
      const lines = [
        ...this.constructorLines(symbol),
        ...this.memberLines(this.staticsOf(symbol), "static "),
        ...this.memberLines(this.membersOf(symbol), ""),
      ];
      return [`class ${name}`, ...lines.sort()];
    }
    if ((flags & ts.SymbolFlags.Interface) !== 0) {
      return [`interface ${name}`, ...this.memberLines(this.membersOf(symbol), "").sort()];
    }
    if ((flags & ts.SymbolFlags.TypeAlias) !== 0) {
      const declared = this.checker.getDeclaredTypeOfSymbol(symbol);
      const text = this.checker.typeToString(declared, undefined, FORMAT | ts.TypeFormatFlags.InTypeAlias);
      const lines = [`type ${name} = ${name === "ErrorCode" ? text : readable(text)}`];
      if ((flags & ts.SymbolFlags.Variable) !== 0) lines.push(`const ${name}`);
      return lines;
    }
    const type = this.checker.getTypeOfSymbol(symbol);
    if ((flags & ts.SymbolFlags.Function) !== 0) {
      return type.getCallSignatures().map((signature) => `function ${name}${this.signatureText(signature)}`);
    }
    const members = this.checker.getPropertiesOfType(type);
    return [
      `const ${name}`,
      ...members
        .filter((m) => isOurs(m, this.dist))
        .map((m) => `  ${nameOf(m)}`)
        .sort(),
    ];
  }

  /** Types of this package that exported ones refer to, directly or indirectly, without being exported; by name. */
  unexported() {
    const exported = new Set(ENTRIES.flatMap(([, path]) => this.exportsOf(path).map(([, symbol]) => symbol)));
    const found = new Map();
    const seen = new Set(exported);
    const visit = (node) => {
      if (ts.isConstructorDeclaration(node) || ts.getJSDocTags(node).some((tag) => tag.tagName.text === "internal"))
        return;
      if (ts.isClassElement(node) && (ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Private) !== 0) return;
      if (ts.isIdentifier(node)) add(this.checker.getSymbolAtLocation(node));
      ts.forEachChild(node, visit);
    };
    const add = (named) => {
      if (named === undefined) return;
      const symbol = (named.flags & ts.SymbolFlags.Alias) === 0 ? named : this.checker.getAliasedSymbol(named);
      const isType =
        (symbol.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface | ts.SymbolFlags.TypeAlias)) !== 0;
      if (seen.has(symbol) || !isType || symbol.declarations === undefined || !isOurs(symbol, this.dist)) return;
      seen.add(symbol);
      found.set(symbol.name, symbol);
      symbol.declarations.forEach(visit);
    };
    for (const symbol of exported) symbol.declarations?.forEach(visit);
    return [...found].sort(([a], [b]) => (a < b ? -1 : 1));
  }

  renderWhole() {
    const blocks = this.unexported().map(([name, symbol]) => this.linesOf(name, symbol).join("\n"));
    return `${this.render()}\n== not exported\n\n${blocks.join("\n\n")}\n`;
  }

  render() {
    const parts = ENTRIES.map(([entry, path]) => {
      const blocks = this.exportsOf(path).map(([name, symbol]) => this.linesOf(name, symbol).join("\n"));
      return `\n== ${entry}\n\n${blocks.join("\n\n")}\n`;
    });
    return HEAD + parts.join("");
  }

  /** The defaults that comments state, and the values that the code has for these options and for `LIMITS`. */
  renderDefaults() {
    const symbols = new Map([...this.unexported(), ...ENTRIES.flatMap(([, path]) => this.exportsOf(path))]);
    const limits = this.checker.getPropertiesOfType(this.checker.getTypeOfSymbol(symbols.get("LIMITS")));
    const names = new Set(limits.map(({ name }) => name));
    const stated = new Set();
    for (const symbol of symbols.values()) {
      if ((symbol.flags & ts.SymbolFlags.Interface) === 0) continue;
      for (const member of this.membersOf(symbol)) {
        const comment = ts.displayPartsToString(member.getDocumentationComment(this.checker)).replaceAll(/\s+/g, " ");
        const sentences = comment.split(/\.(?: |$)/).filter((sentence) => /\bdefault\b/i.test(sentence));
        if (sentences.length === 0 || (member.flags & ts.SymbolFlags.Method) !== 0) continue;
        if (!COMMON_NAMES.has(member.name)) names.add(member.name);
        // An inherited option is listed once, for the interface that declares it.
        stated.add(
          `${member.declarations[0].parent.name?.text ?? symbol.name}.${member.name}: ${sentences.join("; ")}`,
        );
      }
    }
    const section = (title, lines) => `\n== ${title}\n\n${lines.join("\n")}\n`;
    return (
      section("defaults, as documented: those of a release must not change", [...stated].sort()) +
      section("defaults and limits, as found in the code", defaultLines(root, names))
    );
  }

  /** Exported symbols, and methods of exported classes and interfaces, that have no comment. */
  undocumented() {
    const isSilent = (symbol) => symbol.getDocumentationComment(this.checker).length === 0;
    return ENTRIES.flatMap(([entry, path]) =>
      this.exportsOf(path).flatMap(([name, symbol]) => {
        const silent = isSilent(symbol) ? [`${entry}: ${name}`] : [];
        if ((symbol.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface)) === 0) return silent;
        const methods = this.membersOf(symbol).filter((member) => (member.flags & ts.SymbolFlags.Method) !== 0);
        return [...silent, ...methods.filter(isSilent).map((member) => `${entry}: ${name}.${nameOf(member)}`)];
      }),
    );
  }
}

const [flag, from] = process.argv.slice(2);
const report = new Report(from ?? join(root, "dist"));
if (flag === "--undocumented")
  process.stdout.write(
    report
      .undocumented()
      .map((line) => `${line}\n`)
      .join(""),
  );
else if (flag === "--print") process.stdout.write(report.render() + report.renderDefaults());
else if (flag === "--whole") process.stdout.write(report.renderWhole());
else writeFileSync(join(root, "test/repo/api.txt"), report.render() + report.renderDefaults());
