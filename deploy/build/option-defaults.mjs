/**
 * Finds the defaults of options in the source, for the snapshot of the interface. The declarations do not have them,
 * and a comment may lag behind the code.
 *
 * A default is a constant that the code uses where an option is missing: `options.name ?? 5`, `{ name = FIVE }`, or
 * `name: 5` in `LIMITS` or in a constant whose name has DEFAULT in it. Options are matched by name, without types, so the
 * list may have more values than there are options. 0, false and "" are left out: most fill the absent fields of
 * messages, and a change from or to one of them still adds or removes a value.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "typescript";

const FOLDERS = ["deploy/server", "master", "nodehost", "shared"];
const PARSING = { languageVersion: ts.ScriptTarget.ES2025, jsDocParsingMode: ts.JSDocParsingMode.ParseNone };
const OPERATORS = {
  "*": (a, b) => a * b,
  "/": (a, b) => a / b,
  "+": (a, b) => a + b,
  "-": (a, b) => a - b,
  "**": (a, b) => a ** b,
};

function parseSources(root) {
  return FOLDERS.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true })
      .filter((path) => /(?<!\.test|\.d)\.ts$/.test(path))
      .sort()
      .map((path) => ts.createSourceFile(path, readFileSync(join(root, folder, path), "utf8"), PARSING, true)),
  );
}

/** The constants at the top of a file, as [name, initializer]. */
function constantsOf(statements) {
  return statements
    .filter(ts.isVariableStatement)
    .flatMap(({ declarationList }) => declarationList.declarations)
    .flatMap(({ name, initializer }) => (ts.isIdentifier(name) && initializer ? [[name.text, initializer]] : []));
}

function isExported({ modifiers = [] }) {
  return modifiers.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword);
}

class Constants {
  constructor(files) {
    this.own = new Map(files.map((file) => [file, new Map(constantsOf(file.statements))]));
    this.exported = files.flatMap((file) => constantsOf(file.statements.filter(isExported)));
  }

  /** The values that an expression may have: none if it is not constant, several if files export the same name. */
  valuesOf(node) {
    if (ts.isNumericLiteral(node)) return [Number(node.text)];
    if (ts.isStringLiteral(node)) return [node.text];
    if (node.kind === ts.SyntaxKind.TrueKeyword) return [true];
    if (node.getText() === "Number.POSITIVE_INFINITY") return [Number.POSITIVE_INFINITY];
    if (ts.isAsExpression(node) || ts.isSatisfiesExpression(node) || ts.isParenthesizedExpression(node))
      return this.valuesOf(node.expression);
    if (ts.isCallExpression(node) && node.expression.getText() === "Object.freeze")
      return this.valuesOf(node.arguments[0]);
    if (ts.isObjectLiteralExpression(node)) return [node];
    if (ts.isIdentifier(node)) return this.#initializersOf(node).flatMap((found) => this.valuesOf(found));
    if (ts.isPropertyAccessExpression(node)) {
      return this.valuesOf(node.expression)
        .flatMap(({ properties = [] }) => properties.filter(ts.isPropertyAssignment))
        .flatMap(({ name, initializer }) => (name.text === node.name.text ? this.valuesOf(initializer) : []));
    }
    const operate = ts.isBinaryExpression(node) ? OPERATORS[node.operatorToken.getText()] : undefined;
    if (operate === undefined) return [];
    return this.valuesOf(node.left).flatMap((a) => this.valuesOf(node.right).map((b) => operate(a, b)));
  }

  #initializersOf(name) {
    const own = this.own.get(name.getSourceFile()).get(name.text);
    return own === undefined ? this.exported.flatMap(([text, found]) => (text === name.text ? [found] : [])) : [own];
  }
}

/** [name, expression] if the node gives a default. */
function defaultIn(node) {
  if (ts.isBindingElement(node) && node.initializer) return [(node.propertyName ?? node.name).text, node.initializer];
  if (ts.isBinaryExpression(node) && node.operatorToken.kind === ts.SyntaxKind.QuestionQuestionToken) {
    // In `a.name ?? b ?? 5`, the left side of the last operator is `a.name ?? b`.
    let first = node.left;
    while (ts.isBinaryExpression(first)) first = first.left;
    return [(ts.isPropertyAccessExpression(first) ? first.name : first).text, node.right];
  }
  if (!ts.isPropertyAssignment(node)) return [];
  const constant = ts.findAncestor(node, ts.isVariableDeclaration);
  return /DEFAULT|^LIMITS$/.test(constant?.name.text ?? "") ? [node.name.text, node.initializer] : [];
}

/** One line for each of these names of options that has a default in the code: the name, and its values in order. */
export function defaultLines(root, names) {
  const files = parseSources(root);
  const constants = new Constants(files);
  const found = new Map();
  const visit = (node) => {
    const [name, expression] = defaultIn(node);
    const values = names.has(name) ? constants.valuesOf(expression) : [];
    for (const value of new Set(values.filter((value) => value && typeof value !== "object")))
      found.set(name, [...(found.get(name) ?? []), typeof value === "string" ? JSON.stringify(value) : String(value)]);
    ts.forEachChild(node, visit);
  };
  for (const file of files) visit(file);
  return [...found].map(([name, values]) => `${name}: ${values.sort().join(", ")}`).sort();
}
