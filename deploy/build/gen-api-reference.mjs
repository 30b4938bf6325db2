/**
 * Writes docs/reference/api/ with TypeDoc, from the comments in the compiled declarations: one page for each entry
 * point of package.json, and an index.
 *
 *   npm run docs                                       builds, and writes all generated pages
 *   node deploy/build/gen-api-reference.mjs [folder]   replaces api/ in that folder, by default in docs/reference
 *
 * `@internal` and `@hidden` keep a declaration off the pages. `@hidden` leaves it in the stable public API.
 */
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { Application, Converter, ReflectionKind as Kind, makeRecursiveVisitor, TypeScript as ts } from "typedoc";
import { MarkdownPageEvent, MarkdownTheme, MarkdownThemeContext, ModuleRouter } from "typedoc-plugin-markdown";

const root = resolve(import.meta.dirname, "..", "..");
const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

/**
 * The entry points with their descriptions. A symbol that several entry points export is described on the page of the
 * first.
 */
const PURPOSES = {
  "./objects": "Define replicated objects, and call them from Node.",
  "./server": "Run a whole deployment inside your own process.",
  "./objects/testing": "Unit tests of objects, without hosts or disks.",
  ".": "Run Raft shards with your own state machines.",
  "./browser": "Call, watch and follow objects from a web page.",
  "./react": "Hooks that show watched values and followed rows in React.",
  "./client": "Clients of shards, hosts and masters.",
  "./kv": "The built-in key-value store and its client.",
  "./testing": "Check a state machine, or your own log, transport or bus; simulated disks and networks.",
};
/** A signature longer than this is unreadable, and is shown without its types. */
const SIGNATURE_CHARS_MAX = 700;
const KEYWORDS = new Map([
  [Kind.Function, "function"],
  [Kind.Class, "class"],
  [Kind.Interface, "interface"],
  [Kind.TypeAlias, "type"],
  [Kind.Variable, "const"],
]);

const missing = Object.keys(exports).filter((path) => exports[path].types !== undefined && !(path in PURPOSES));
if (missing.length > 0) throw new Error(`add ${missing.join(", ")} to PURPOSES`);
const entries = Object.entries(PURPOSES).map(([path, purpose]) => {
  return { name: `drumline${path.slice(1)}`, file: join(root, exports[path].types), purpose };
});

const isExport = (model) => model.parent?.kind === Kind.Module;
const pageOf = (module) => module.name.replace("drumline/", "").replace("/", "-");
const fieldsOfConstant = (model) => (model.kind === Kind.Variable ? model.type.declaration?.children : undefined);
const basesOf = (model) => (model.extendedTypes ?? []).flatMap(({ reflection }) => reflection ?? []);
const purposeOf = (module) => entries.find(({ name }) => name === module.name).purpose;

function hasExample({ comment, signatures = [], children = [] }) {
  return comment?.getTag("@example") !== undefined || [...signatures, ...children].some(hasExample);
}

/**
 * Sorts exports with an example first, because applications call them first. `defineObject` and constructors come
 * before all others.
 */
function byImportance(a, b) {
  const rankOf = (model) =>
    model.name === "defineObject" || model.kind === Kind.Constructor ? 2 : Number(hasExample(model));
  return rankOf(b) - rankOf(a);
}

/**
 * Returns the heading of an export or member. Headings are unique on their page, so an anchor stays the same when other
 * exports come and go.
 */
function titleOf(model) {
  return isExport(model) ? `${KEYWORDS.get(model.kind)} ${model.name}` : `${model.parent.name}.${model.name}`;
}

class Router extends ModuleRouter {
  getIdealBaseName(model) {
    return model.kind === Kind.Module ? pageOf(model) : super.getIdealBaseName(model);
  }
}

/** Leaves out the sections that repeat a signature, which would make the pages three times as long. */
class Context extends MarkdownThemeContext {
  constructor(...args) {
    super(...args);
    const usual = this.partials;
    this.partials = {
      ...usual,
      memberTitle: titleOf,
      inheritance: () => "",
      hierarchy: () => "",
      // The fields of a constant follow in a table, if they have descriptions.
      declarationTitle: (model) => (fieldsOfConstant(model) ? "" : usual.declarationTitle(model)),
      declaration: (model, options) => {
        const isBare = fieldsOfConstant(model)?.every(
          (field) => field.comment === undefined && field.type.type !== "literal",
        );
        return isBare ? usual.comment(model.comment) : usual.declaration(model, options);
      },
      referenceType: (type) => usual.referenceType(withoutDefaults(type)),
      signatureReturns: (model) => this.labelled("Types", typesIn(model)),
      signatureTitle: (model, options) => {
        if (model.type?.targetType !== undefined) model.type.targetType = withoutDefaults(model.type.targetType);
        const title = usual.signatureTitle(model, options);
        if (title.length <= SIGNATURE_CHARS_MAX) return title;
        return `\`\`\`ts\n${model.name}(${model.parameters.map(({ name }) => name).join(", ")})\n\`\`\``;
      },
      signatureParameters: (parameters) => {
        const texts = parameters.map((one) => usual.signatureParameters([one]).slice(1, -1).replaceAll(/\s+/g, " "));
        const items = texts.map((text) => text.replace(": \\| ", ": "));
        return items.join().length < 100 ? `(${items.join(", ")})` : `(\n  ${items.join(",\n  ")}\n)`;
      },
      comment: (model, options) => usual.comment(model, { ...options, headingLevel: undefined }),
      body: (model, options) => {
        if (model.isProject()) return indexOf(model, this);
        return model.kind === Kind.Module ? this.exports(model) : this.members(model, options);
      },
    };
  }

  urlTo(model) {
    if (model.isProject()) return "README.md";
    if (model.kind === Kind.Module) return `${pageOf(model)}.md`;
    if (!isExport(model)) return this.urlTo(model.parent);
    const page = model.parent === this.page.model ? "" : this.urlTo(model.parent);
    return `${page}#${titleOf(model).toLowerCase().replace(" ", "-")}`;
  }

  links(models) {
    return models.map((model) => `[\`${model.name}\`](${this.urlTo(model)})`).join(", ");
  }

  labelled(label, models) {
    return models.length === 0 ? "" : `${label}: ${this.links(models)}.`;
  }

  exports(module) {
    const byName = module.children.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    const groups = [...KEYWORDS].map(([kind, word]) => [word, byName.filter((child) => child.kind === kind)]);
    const shared = byName.filter((child) => child.isReference()).map((child) => child.getTargetReflectionDeep());
    const rows = [...groups, ["described on other pages", shared]].filter(([, models]) => models.length > 0);
    const contents = rows.map(([word, models]) => `| ${word} | ${this.links(models)} |`);
    const own = groups.flatMap(([, models]) => models).sort(byImportance);
    return [
      `${purposeOf(module)} Part of the [API reference](README.md).`,
      ["| kind | exports |", "|---|---|", ...contents].join("\n"),
      ...own.map((model) => this.partials.memberContainer(model, { headingLevel: 2 })),
    ].join("\n\n");
  }

  members(model, { headingLevel }) {
    const { children = [], typeParameters = [] } = model;
    const isField = (child) => child.kindOf(Kind.Property | Kind.Accessor);
    const fields = children.filter(isField).map((field) => {
      // To a caller, a getter is a property.
      const { type, comment } = field.getSignature ?? {};
      return type === undefined ? field : Object.assign(field, { type, comment: field.comment ?? comment });
    });
    const methods = children.filter((child) => !isField(child)).sort(byImportance);
    return [
      typeParameters.length === 0
        ? ""
        : `Type parameters: ${typeParameters.map(({ name }) => `\`${name}\``).join(", ")}.`,
      this.labelled("Extends", basesOf(model)),
      fields.length === 0 ? "" : this.partials.propertiesTable(fields),
      ...methods.map((method) => {
        if (method.kind !== Kind.Constructor) return this.partials.memberContainer(method, { headingLevel });
        return method.signatures.map((signature) => this.partials.signature(signature, { headingLevel })).join("\n\n");
      }),
    ].join("\n\n");
  }
}

/** The exports that a signature names. Its code block cannot link to them. */
function typesIn(signature) {
  const found = new Set();
  const visitor = makeRecursiveVisitor({ reference: ({ reflection }) => found.add(reflection) });
  for (const { type } of [...(signature.parameters ?? []), signature]) type?.visit(visitor);
  return [...found].filter((model) => model !== undefined && isExport(model) && model !== signature.parent.parent);
}

class Theme extends MarkdownTheme {
  getRenderContext(page) {
    return new Context(this, page, this.application.options);
  }
}

function indexOf(project, context) {
  const rows = entries.map(({ name, purpose }) => {
    const module = project.getChildByName([name]);
    const first = module.children.filter((child) => !child.isReference() && hasExample(child)).sort(byImportance);
    return `| ${context.links([module])} | ${purpose} | ${context.links(first)} |`;
  });
  return `Everything that the package exports, by entry point. \`npm run docs\` generates these pages from the comments that your
editor shows. The examples import each other's files: "./account.js" is the example of \`defineObject\`, "./room.js" that
of \`collection\`, and "./counter.js" that of \`StateMachine\`.

| import from | for | begin with |
|---|---|---|
${rows.join("\n")}

A call that fails throws an \`OpError\` with one of the [error codes](../errors.md), unless an object has thrown a
\`Refusal\`. A type without a link belongs to Node, or is a helper that an application need not name.
`;
}

/** Describes each member once: an interface links to the one that it extends. */
function removeInherited({ project }) {
  for (const model of project.getReflectionsByKind(Kind.ClassOrInterface)) {
    const isRepeated = (child) =>
      child.inheritedFrom && basesOf(model).some((base) => base.getChildByName([child.name]));
    for (const child of model.children?.filter(isRepeated) ?? []) project.removeReflection(child);
    delete model.implementedTypes;
  }
}

/**
 * Removes exports whose `export` statement is marked `@internal`. TypeDoc sees `@internal` only on declarations, not on
 * a statement that exports them.
 */
function removeInternalExports(context) {
  for (const module of context.project.children) {
    const isInternal = ({ parent }) => ts.getJSDocTags(parent.parent).some((tag) => tag.tagName.text === "internal");
    for (const [name, { declarations }] of context.getSymbolFromReflection(module).exports) {
      if (declarations.filter(ts.isExportSpecifier).some(isInternal))
        context.project.removeReflection(module.getChildByName([name]));
    }
  }
}

/**
 * Hides type arguments that are probably defaults. The compiler fills in the defaults of type parameters, with which
 * `ObjectDefinition` would take a whole line.
 */
function withoutDefaults(type) {
  const { typeArguments = [] } = type;
  const value = typeArguments.length > 4 ? [] : typeArguments.filter((argument) => `${argument}` !== "any");
  return Object.create(type, { typeArguments: { value } });
}

const app = await Application.bootstrapWithPlugins(
  {
    entryPoints: entries.map(({ file }) => file),
    plugin: ["typedoc-plugin-markdown"],
    outputs: [{ name: "markdown", path: resolve(process.argv[2] ?? join(root, "docs/reference"), "api") }],
    name: "API reference",
    theme: "compact",
    router: "entry-points",
    readme: "none",
    sort: ["source-order"],
    sortEntryPoints: false,
    logLevel: "Warn",
    validation: { notExported: false },
    skipErrorChecking: true,
    disableSources: true,
    excludeInternal: true,
    excludeExternals: true,
    hidePageHeader: true,
    hideBreadcrumbs: true,
    useCodeBlocks: true,
    expandParameters: true,
    expandObjects: true,
    parametersFormat: "none",
    propertiesFormat: "table",
    typeDeclarationFormat: "table",
    tableColumnSettings: {
      hideInherited: true,
      hideModifiers: true,
      hideOverrides: true,
      hideSources: true,
      hideDefaults: true,
    },
  },
  [],
);
const compiler = {
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2025,
  strict: true,
  types: ["node"],
  lib: ["lib.es2025.d.ts", "lib.esnext.disposable.d.ts"],
};
app.options.setCompilerOptions(
  entries.map(({ file }) => file),
  { ...compiler, typeRoots: [join(root, "node_modules/@types")] },
  [],
);
app.renderer.defineTheme("compact", Theme);
app.renderer.defineRouter("entry-points", Router);
app.converter.on(Converter.EVENT_CREATE_DECLARATION, (context, model) => {
  if (model.kind !== Kind.Module) return;
  const { fileName } = context.getSymbolFromReflection(model).declarations[0];
  model.name = entries.find(({ file }) => file === fileName).name;
});
app.converter.on(Converter.EVENT_RESOLVE_BEGIN, removeInternalExports);
app.converter.on(Converter.EVENT_RESOLVE_END, removeInherited);
app.renderer.on(MarkdownPageEvent.END, (page) => {
  // Remove the anchors of table rows, because nothing links to them.
  page.contents = page.contents.replaceAll(/<a id="[^"]*"><\/a> ?| +$/gm, "");
});
const project = await app.convert();
if (project !== undefined) await app.generateOutputs(project);
if (app.logger.hasErrors() || app.logger.hasWarnings()) process.exitCode = 1;
