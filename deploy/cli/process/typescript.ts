/**
 * Loads a module that is written in TypeScript, also with syntax that Node cannot strip. esbuild bundles the project's
 * own files in memory, using the project's tsconfig.json. esbuild checks no types, writes no file, and exits before the
 * module runs.
 *
 * Invariant: installed packages and Drumline are not bundled. Node loads them from where they are installed, so that
 * they find their own files and native code, and exist once in the process.
 */
import { channel } from "node:diagnostics_channel";
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { createRequire, type RegisterHooksOptions, registerHooks } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import {
  build,
  type Message,
  type OnLoadResult,
  type OnResolveArgs,
  type OnResolveResult,
  type Plugin,
  type PluginBuild,
  stop,
  transform,
} from "esbuild";
import { inlineEsbuildNameHelper } from "./inline-names.js";
import { BUNDLED_FILE_DIAGNOSTICS_CHANNEL, findFileUpwards, isDrumlineFile, isTypeScript } from "./project-files.js";

/** The esbuild namespace of the virtual modules that load an installed package with `require`. */
const REQUIRED = "required";
/**
 * The esbuild namespace of the virtual modules that wrap a CommonJS package. A wrapper decides what a default import of
 * the package gets: `exports.default` if the package was compiled from an ES module with a default export, and
 * otherwise `module.exports`. Imports in the application's entry file do not use these wrappers.
 */
const IMPORTED = "imported";
/** File name of the generated module that re-exports the application's entry file. The module exists only in memory. */
const FRONT = "drumline-front.mjs";
const ERRORS_MAX = 10;

/** Returns code that defines Node's module variables, such as `require`, for the files of a bundle. */
function preludeOf(entry: string): string {
  return `import * as __drumlineModule from "node:module";
const require = __drumlineModule.createRequire(${JSON.stringify(entry)});
function __drumlineMetaOf(url, filename, dirname) {
  const resolve = (name) => (name.startsWith(".") ? new URL(name, url).href : import.meta.resolve(name));
  return { url, filename, dirname, resolve };
}
function __drumlineModuleOf(filename, path) {
  const refuse = () => {
    throw new Error(filename + " has both export and module.exports, which a bundle cannot combine: use one of them");
  };
  const module = { id: filename, filename, path, parent: {}, require: __drumlineModule.createRequire(filename) };
  return Object.defineProperty(module, "exports", { get: refuse, set: refuse });
}`;
}

/**
 * Bundles and imports a TypeScript module, and resolves to its exports. The message of a compiler error includes the
 * file, line and column.
 */
export async function importTypeScript(path: string): Promise<object> {
  const entry = realpathSync(path);
  // The bundle gets the URL of its entry file, so that Node resolves an import that esbuild could not bundle, such as
  // `import(name)`, relative to that file.
  const url = `${pathToFileURL(entry).href}?bundle`;
  const source = await bundle(entry);
  // With source maps, stack traces show the line numbers of the source files.
  process.setSourceMapsEnabled(true);
  const hooks = registerHooks(hooksOf(url, source));
  try {
    return (await import(url)).exported;
  } finally {
    hooks.deregister();
  }
}

/**
 * Returns hooks for Node's module loader, which serve the module `bundleUrl` from memory.
 *
 * The `load` hook recognizes the module by its exact URL. The `resolve` hook therefore keeps other hooks, such as
 * OpenTelemetry's, from changing that URL.
 */
function hooksOf(bundleUrl: string, source: string): RegisterHooksOptions {
  return {
    resolve: (url, context, next) =>
      url === bundleUrl ? { url, format: "module", shortCircuit: true } : next(url, context),
    load: (url, context, next) =>
      url === bundleUrl ? { format: "module", source, shortCircuit: true } : next(url, context),
  };
}

async function bundle(entry: string): Promise<string> {
  const folder = dirname(entry);
  try {
    const { outputFiles } = await build({
      // Export all of the entry file's exports as one object, `exported`. If the entry file re-exports a package
      // with `export *`, the package's names are known only at run time. The object can gain them then, but the
      // bundle's own list of exports is fixed at build time, and would lack them.
      stdin: { contents: `export * as exported from ${JSON.stringify(entry)};`, resolveDir: folder, sourcefile: FRONT },
      absWorkingDir: folder,
      outfile: "bundle.js",
      write: false,
      bundle: true,
      format: "esm",
      platform: "node",
      target: `node${process.versions.node}`,
      // Resolve packages as Node does, ignoring the fields of package.json that are meant for bundlers.
      conditions: ["module-sync", "node-addons"],
      mainFields: ["main"],
      keepNames: true,
      ignoreAnnotations: true,
      define: {
        "import.meta": "__drumlineMeta",
        "require.resolve": "__drumlineRequire.resolve",
        __filename: "__drumlineMeta.filename",
        __dirname: "__drumlineMeta.dirname",
      },
      banner: { js: preludeOf(entry) },
      sourcemap: "external",
      sourcesContent: false,
      logLevel: "silent",
      plugins: [projectPlugin(entry)],
    });
    const textOf = (ending: string): string => outputFiles.find(({ path }) => path.endsWith(ending))?.text ?? "";
    warnOfMetadata(folder, textOf(".js"));
    const map = JSON.parse(textOf(".map"));
    const { code, mappings } = inlineEsbuildNameHelper({ code: textOf(".js"), mappings: map.mappings });
    const encoded = Buffer.from(JSON.stringify({ ...map, mappings })).toString("base64");
    return `${code}//# sourceMappingURL=data:application/json;base64,${encoded}\n`;
  } catch (error) {
    const errors: readonly Message[] | undefined = Object(error).errors;
    if (errors === undefined) throw error;
    throw new Error(
      errors
        .slice(0, ERRORS_MAX)
        .map((message) => textOfMessage(message, folder))
        .join("; "),
    );
  } finally {
    await stop();
  }
}

/**
 * Warns if the project relies on `emitDecoratorMetadata`. esbuild ignores that option, because only a compiler that
 * knows the types can emit the metadata.
 */
function warnOfMetadata(folder: string, code: string): void {
  const settings = findFileUpwards(folder, "tsconfig.json");
  if (settings === undefined || !code.includes("__decorateClass(")) return;
  if (!/^[^/\n]*"emitDecoratorMetadata"\s*:\s*true/m.test(readFileSync(settings, "utf8"))) return;
  const text = `emitDecoratorMetadata in ${settings} has no effect: if a library needs it, give the file that tsc writes`;
  process.emitWarning(text, "DrumlineWarning");
}

function textOfMessage({ location, text }: Message, folder: string): string {
  if (location === null) return text;
  return `${relative(".", resolve(folder, location.file))}:${location.line}:${location.column + 1}: ${text}`;
}

function projectPlugin(entry: string): Plugin {
  return {
    name: "drumline",
    setup(builder) {
      builder.onResolve({ filter: /./, namespace: REQUIRED }, ({ path }) => ({ path, external: true }));
      builder.onResolve({ filter: /./, namespace: "file" }, (args) => locate(builder, args, entry));
      builder.onLoad({ filter: /./, namespace: REQUIRED }, ({ path }) => ({
        contents: `module.exports = require(${JSON.stringify(path)});`,
      }));
      builder.onResolve({ filter: /./, namespace: IMPORTED }, ({ path }) => ({ path, namespace: REQUIRED }));
      builder.onLoad({ filter: /./, namespace: IMPORTED }, ({ path }) => {
        const name = JSON.stringify(path);
        return { contents: `export * from ${name}; import own from ${name}; export default own ?? require(${name});` };
      });
      builder.onLoad({ filter: /./, namespace: "file" }, ({ path }) => load(path));
    },
  };
}

/**
 * Resolves one import, and decides whether it is bundled or loaded by Node. Returning undefined leaves the import to
 * esbuild, which bundles the file or reports that it is missing.
 */
async function locate(builder: PluginBuild, args: OnResolveArgs, entry: string): Promise<OnResolveResult | undefined> {
  const { path: name, importer, resolveDir, kind, pluginData } = args;
  if (pluginData === builder) return undefined;
  const wanted = name.startsWith("file:") ? fileURLToPath(name) : name;
  const { path, external } = await builder.resolve(wanted, { importer, resolveDir, kind, pluginData: builder });
  if (path === "" || external) return undefined;
  // Leave a TypeScript file to esbuild's own resolution if possible, by returning undefined. esbuild applies
  // tsconfig.json only to the files that it has found itself.
  if (isTypeScript(path)) return wanted === name ? undefined : { path };
  if (!isLoadedByNode(path, name, importer)) {
    // Prefer the TypeScript source, because a compiled file beside it may be out of date.
    const source = path.replace(/js$/, "ts");
    return { path: isTypeScript(importer) && existsSync(source) ? source : path };
  }
  // Use Node's `import` only for ES modules, because it finds only some of the names that a CommonJS module exports.
  // CommonJS modules are loaded with `require`, which gets all names.
  if (!kind.startsWith("require") && isEsModule(path)) return { path: pathToFileURL(path).href, external: true };
  return { path, namespace: kind.startsWith("require") || importer === entry ? REQUIRED : IMPORTED };
}

/** True for installed packages (including linked packages), for native code and for Drumline. */
function isLoadedByNode(path: string, name: string, importer: string): boolean {
  if (path.includes("/node_modules/") || path.endsWith(".node") || isDrumlineFile(path)) return true;
  const [packageName] = /^(@[^/]+\/)?[^./#][^/]*/.exec(name) ?? [];
  if (packageName === undefined) return false;
  return (createRequire(importer).resolve.paths(name) ?? []).some((folder) => existsSync(join(folder, packageName)));
}

function isEsModule(path: string): boolean {
  if (!/\.[jt]sx?$/.test(path)) return /\.m[jt]s$/.test(path);
  const manifest = findFileUpwards(dirname(path), "package.json");
  return manifest !== undefined && /"type"\s*:\s*"module"/.test(readFileSync(manifest, "utf8"));
}

/**
 * Loads a source file for the bundler. If the file uses `import.meta`, `__dirname` or the like, prepends variables that
 * refer to its original path.
 */
async function load(path: string): Promise<OnLoadResult | undefined> {
  channel(BUNDLED_FILE_DIAGNOSTICS_CHANNEL).publish(path);
  if (!/\.[cm]?[jt]sx?$/.test(path)) return undefined;
  const text = readFileSync(path, "utf8");
  const place = JSON.stringify([path, dirname(path)]);
  let variables = "";
  if (/import\s*\.\s*meta|__dirname|__filename/.test(text))
    variables += `var __drumlineMeta = __drumlineMetaOf(${JSON.stringify(pathToFileURL(path).href)}, ...${place}); `;
  if (/require\s*\.\s*resolve/.test(text))
    variables += `var __drumlineRequire = __drumlineModule.createRequire(${JSON.stringify(path)}); `;
  if (await lacksModule(path, text)) variables += `var module = __drumlineModuleOf(...${place}); `;
  // Prepend the variables on the first line, so that line numbers stay right.
  return variables === "" ? undefined : { contents: variables + text.replace(/^\ufeff?#!/, "//"), loader: "default" };
}

/**
 * True if the file relies on the variable `module`, but would lack it in the bundle. tsc gives that variable to every
 * file of a CommonJS project, while esbuild gives it only to files without `export`. A file that checks `typeof module`
 * does not rely on the variable.
 */
async function lacksModule(path: string, text: string): Promise<boolean> {
  if (!isTypeScript(path) || !/\bmodule\b/.test(text) || isEsModule(path)) return false;
  const { code } = await transform(text, {
    loader: path.endsWith("x") ? "tsx" : "ts",
    define: { module: "__drumlineFree" },
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
    // Ignore a syntax error here, because the bundler reports it with its location.
  }).catch(() => ({ code: "" }));
  // `export type` and the like also count as an `export` for esbuild. Look for them in the original text, because the
  // transform has removed them from `code`.
  const hasTypes = /\bexport\s+(type|interface|declare)\b/.test(text) && !code.includes("__drumlineFree.exports");
  const hasExport = hasTypes || /^export /m.test(code);
  return hasExport && code.includes("__drumlineFree") && !code.includes("typeof __drumlineFree");
}
