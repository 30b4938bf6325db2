/**
 * Loads a module that is written in TypeScript, on every version of Node. esbuild bundles the project's own files in
 * memory, by the project's tsconfig.json. It checks no types, writes no file, and ends before the module runs.
 *
 * Invariant: installed packages and Drumline are not bundled. Node loads them from their places, so that they find
 * their own files and native code, and exist once in the process.
 */
import { channel } from "node:diagnostics_channel";
import { existsSync, readFileSync, realpathSync } from "node:fs";
import Module, { createRequire, register } from "node:module";
import { dirname, extname, join, relative, resolve } from "node:path";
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
} from "esbuild";
import { isOwnFile, isTypeScript, nearestFile, SOURCE_CHANNEL } from "./project-files.js";

/** Namespace of the modules that stand for a package which is loaded by `require`. */
const REQUIRED = "required";
const ERRORS_MAX = 10;

/** Node has it from 22.15 on. */
type RegisterHooks = (hooks: { readonly load: ReturnType<typeof loadHookOf> }) => { deregister(): void };

/** Code that gives the files of a bundle the variables of Node's modules, such as `require`. */
function preludeOf(entry: string): string {
  return `import * as __drumlineModule from "node:module";
const require = __drumlineModule.createRequire(${JSON.stringify(entry)});
function __drumlineMetaOf(url, filename, dirname) {
  const resolve = (name) => (name.startsWith(".") ? new URL(name, url).href : import.meta.resolve(name));
  return { url, filename, dirname, resolve };
}`;
}

/** Resolves to the exports. An error of the compiler has the file, line and column in its message. */
export async function importTypeScript(path: string): Promise<object> {
  const entry = realpathSync(path);
  // The bundle takes the place of its entry, so that Node resolves computed imports from there.
  const url = `${pathToFileURL(entry).href}?bundle`;
  const source = await bundle(entry);
  // Stack traces then name the lines of the sources.
  process.setSourceMapsEnabled(true);
  const registerHooks: RegisterHooks | undefined = Reflect.get(Module, "registerHooks");
  const hooks = registerHooks?.({ load: loadHookOf(url, source) });
  if (hooks === undefined) {
    const code = `export const load = (${loadHookOf})(...${JSON.stringify([url, source])});`;
    register(`data:text/javascript;base64,${Buffer.from(code).toString("base64")}`);
  }
  try {
    return await import(url);
  } finally {
    hooks?.deregister();
  }
}

/** A hook of Node's loader that serves one module from memory. Its text may run in another thread. */
function loadHookOf(bundleUrl: string, source: string) {
  return (url: string, context: object, next: (url: string, context: object) => unknown): unknown =>
    url === bundleUrl ? { format: "module", source, shortCircuit: true } : next(url, context);
}

async function bundle(entry: string): Promise<string> {
  const folder = dirname(entry);
  try {
    const { outputFiles } = await build({
      entryPoints: [entry],
      absWorkingDir: folder,
      outfile: "bundle.js",
      write: false,
      bundle: true,
      format: "esm",
      platform: "node",
      target: `node${process.versions.node}`,
      // Packages resolve as in Node, without the fields that are meant for bundlers.
      conditions: ["module-sync", "node-addons"],
      mainFields: ["main"],
      keepNames: true,
      ignoreAnnotations: true,
      define: {
        "import.meta": "__drumlineMeta",
        __filename: "__drumlineMeta.filename",
        __dirname: "__drumlineMeta.dirname",
      },
      banner: { js: preludeOf(entry) },
      sourcemap: "inline",
      sourcesContent: false,
      logLevel: "silent",
      plugins: [projectPlugin()],
    });
    return outputFiles[0]?.text ?? "";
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

function textOfMessage({ location, text }: Message, folder: string): string {
  if (location === null) return text;
  return `${relative(".", resolve(folder, location.file))}:${location.line}:${location.column + 1}: ${text}`;
}

function projectPlugin(): Plugin {
  return {
    name: "drumline",
    setup(builder) {
      builder.onResolve({ filter: /./, namespace: REQUIRED }, ({ path }) => ({ path, external: true }));
      builder.onResolve({ filter: /./, namespace: "file" }, (args) => locate(builder, args));
      builder.onLoad({ filter: /./, namespace: REQUIRED }, ({ path }) => ({
        contents: `module.exports = require(${JSON.stringify(path)});`,
      }));
      builder.onLoad({ filter: /./, namespace: "file" }, ({ path }) => load(path));
    },
  };
}

/** Undefined leaves the import to esbuild, which bundles the file or reports that it is missing. */
async function locate(builder: PluginBuild, args: OnResolveArgs): Promise<OnResolveResult | undefined> {
  const { path: name, importer, resolveDir, kind, pluginData } = args;
  if (kind === "entry-point" || pluginData === builder) return undefined;
  const wanted = name.startsWith("file:") ? fileURLToPath(name) : name;
  const { path, external } = await builder.resolve(wanted, { importer, resolveDir, kind, pluginData: builder });
  if (path === "" || external) return undefined;
  if (isTypeScript(path)) return { path };
  if (!isLoadedByNode(path, name, importer)) {
    // A compiled file beside its source may be out of date.
    const source = path.replace(/js$/, "ts");
    return { path: isTypeScript(importer) && existsSync(source) ? source : path };
  }
  // Node finds only some of the names that a CommonJS module exports. `require` gets all.
  if (!kind.startsWith("require") && isEsModule(path)) return { path: pathToFileURL(path).href, external: true };
  return kind === "require-resolve" ? { path, external: true } : { path, namespace: REQUIRED };
}

/** True for installed packages, also linked ones, for native code and for Drumline. */
function isLoadedByNode(path: string, name: string, importer: string): boolean {
  if (path.includes("/node_modules/") || path.endsWith(".node") || isOwnFile(path)) return true;
  const [packageName] = /^(@[^/]+\/)?[^./#][^/]*/.exec(name) ?? [];
  if (packageName === undefined) return false;
  return (createRequire(importer).resolve.paths(name) ?? []).some((folder) => existsSync(join(folder, packageName)));
}

function isEsModule(path: string): boolean {
  if (extname(path) !== ".js") return extname(path) === ".mjs";
  const manifest = nearestFile(dirname(path), "package.json");
  return manifest !== undefined && /"type"\s*:\s*"module"/.test(readFileSync(manifest, "utf8"));
}

/** Gives a file that asks for its own place the one that it has in the project. */
function load(path: string): OnLoadResult | undefined {
  channel(SOURCE_CHANNEL).publish(path);
  if (!/\.[cm]?[jt]sx?$/.test(path)) return undefined;
  const text = readFileSync(path, "utf8");
  if (!/import\s*\.\s*meta|__dirname|__filename/.test(text)) return undefined;
  const place = JSON.stringify([pathToFileURL(path).href, path, dirname(path)]);
  // No line is added, so that the numbers stay right.
  const contents = `var __drumlineMeta = __drumlineMetaOf(...${place}); ${text.replace(/^\ufeff?#!/, "//")}`;
  return { contents, loader: "default" };
}
