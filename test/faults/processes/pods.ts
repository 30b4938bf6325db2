/**
 * Runs Kubernetes manifests without a container engine. Each pod has a network namespace. Each container has the
 * arguments, environment, user and volumes of its manifest, and a read-only root that is laid out like the image of
 * deploy/container/Dockerfile. Secrets and config maps come from the `kubectl create` commands of a recipe.
 *
 * Not replayed: the scheduler, network policies, limits of resources, and restarts.
 */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import * as fs from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import { parse, parseAllDocuments } from "yaml";
import { Cleanup, command } from "../../kit/cleanup.js";
import { DRUMLINE, ROOT } from "../../kit/end-to-end.js";
import { Namespaces } from "../../kit/network/namespaces.js";
import { OpenCommand } from "../../kit/terminal.js";

interface Container {
  readonly image: string;
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly envFrom?: readonly { readonly secretRef: { readonly name: string } }[];
  readonly env?: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: {
      readonly fieldRef?: { readonly fieldPath: string };
      readonly secretKeyRef?: { readonly name: string; readonly key: string };
    };
  }[];
  readonly ports?: readonly { readonly name: string; readonly containerPort: number }[];
  readonly readinessProbe?: { readonly httpGet?: { readonly path: string; readonly port: string } };
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string; readonly readOnly?: boolean }[];
}

interface PodSpec {
  readonly securityContext?: { readonly runAsUser: number; readonly runAsGroup: number };
  readonly initContainers?: readonly Container[];
  readonly containers: readonly [Container];
  readonly volumes: readonly {
    readonly name: string;
    readonly configMap?: { readonly name: string };
    readonly secret?: { readonly secretName: string };
  }[];
}

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly spec: {
    readonly replicas?: number;
    readonly serviceName?: string;
    readonly template?: { readonly spec: PodSpec };
    readonly jobTemplate?: { readonly spec: { readonly template: { readonly spec: PodSpec } } };
  };
}

export interface Pod {
  readonly name: string;
  /** Its number in the network. */
  readonly at: number;
  readonly spec: PodSpec;
}

const PODS_MAX = 11;
const PACKAGE = "/opt/drumline/node_modules/drumline";
const SYSTEM = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/dev", "/proc", "/sys"].filter((path) =>
  fs.existsSync(path),
);
const DOCKERFILE = fs.readFileSync(join(ROOT, "deploy/container/Dockerfile"), "utf8");
/** `kubectl` only prints its arguments, with a tab after each. */
const PROGRAMS = `kubectl() { printf '%s\\t' kubectl "$@"; echo; }; drumline() { "$NODE" "$DRUMLINE" "$@"; }`;

export class Pods {
  /** The directory in which recipes run. */
  readonly dir: string;
  readonly net: Namespaces;
  /** The main container of each pod of a StatefulSet. */
  readonly running = new Map<Pod, OpenCommand>();
  readonly #cleanup: Cleanup;
  readonly #image: string;
  /** Secrets and config maps, as "secret/NAME" and "configmap/NAME". */
  readonly #stored = new Map<string, Map<string, string>>();
  readonly #cronJobs = new Map<string, PodSpec>();
  /** Programs of this machine, by their path in the image. */
  readonly #programs = new Map([["/opt/bin/node", process.execPath]]);

  /** `app` is the text of the application's module in the image of the hosts. */
  constructor(t: TestContext, dir: string, app: string) {
    this.dir = dir;
    this.#cleanup = new Cleanup(t);
    this.net = new Namespaces(this.#cleanup, PODS_MAX);
    this.#image = join(dir, "image");
    fs.symlinkSync(join(ROOT, "deploy"), join(dir, "deploy"));
    for (const path of [...SYSTEM, PACKAGE, "/tmp", "/data"]) fs.mkdirSync(this.#image + path, { recursive: true });
    fs.chmodSync(`${this.#image}/tmp`, 0o1777);
    this.#link("/opt/drumline/deploy", `${PACKAGE}/deploy`);
    this.#link("/opt/bin/drumline", `${PACKAGE}/deploy/drumline.cjs`);
    this.#link("/app/node_modules/drumline", PACKAGE);
    this.#write("/app/app.mjs", app);
    this.#write("/etc/nsswitch.conf", "hosts: files\n");
    this.#write("/etc/hosts", "127.0.0.1 localhost\n");
  }

  /** Puts a program of this machine into the image. */
  install(program: string): void {
    this.#programs.set(`/opt/bin/${program}`, command("sh", "-c", `command -v ${program}`).trim());
  }

  /** Runs commands of the manual, and resolves to the output of their `kubectl exec`. */
  async follow(recipe: string): Promise<string> {
    const env = { PATH: process.env["PATH"], NODE: process.execPath, DRUMLINE };
    const { stdout } = await promisify(execFile)("sh", ["-ec", `${PROGRAMS}\n${recipe}`], { cwd: this.dir, env });
    let output = "";
    for (const line of stdout.split("\n").filter((one) => one.startsWith("kubectl\t"))) {
      const [, verb, ...words] = line.split("\t").slice(0, -1);
      if (verb === "create") this.#create(words.filter((word) => word !== "generic"));
      else if (verb === "apply") this.#apply(resolve(this.dir, words[1] ?? ""));
      else if (verb === "exec") output += await this.exec(words[0] ?? "", words.slice(2));
      else assert.fail(`kubectl ${verb} is not replayed`);
    }
    return output;
  }

  /** Runs a program in the container of a pod. It must succeed. */
  exec(name: string, argv: readonly string[]): Promise<string> {
    const pod = [...this.running.keys()].find((one) => one.name === name) ?? assert.fail(`there is no pod ${name}`);
    return succeeded(this.#start(pod, pod.spec.containers[0], argv));
  }

  /** The number of the network namespace in which jobs run. */
  get jobAt(): number {
    return PODS_MAX - 1;
  }

  /** Runs the containers of a CronJob one after the other. They must succeed. */
  async runJob(name: string): Promise<void> {
    const spec = this.#cronJobs.get(name) ?? assert.fail(`there is no CronJob ${name}`);
    const pod = { name, at: this.jobAt, spec };
    for (const container of [...(spec.initContainers ?? []), ...spec.containers]) {
      await succeeded(this.#start(pod, container));
    }
  }

  /** Asks the readiness probe of a pod. Probes that run a program of the image count as ready. */
  async isReady({ at, spec }: Pod): Promise<boolean> {
    const [{ readinessProbe, ports = [] }] = spec.containers;
    const probe = readinessProbe?.httpGet;
    if (probe === undefined) return true;
    const port = ports.find(({ name }) => name === probe.port)?.containerPort;
    return (await fetch(`http://${this.net.address(at)}:${port}${probe.path}`)).ok;
  }

  #create([kind, name, ...flags]: readonly string[]): void {
    const entries = flags.flatMap((flag): [string, string][] => {
      const [, option, key = "", value = ""] = /^--from-(file|literal)=([^=]+)=?(.*)$/.exec(flag) ?? assert.fail(flag);
      if (option === "literal") return [[key, value]];
      return filesAt(resolve(this.dir, key)).map((file) => [basename(file), fs.readFileSync(file, "utf8")]);
    });
    this.#stored.set(`${kind}/${name}`, new Map(entries));
  }

  #apply(path: string): void {
    const documents = filesAt(path).flatMap((file) => [...parseAllDocuments(fs.readFileSync(file, "utf8"))]);
    const pods: Pod[] = [];
    for (const { kind, metadata, spec } of documents.map((document): Manifest => document.toJS())) {
      if (spec.jobTemplate !== undefined) this.#cronJobs.set(metadata.name, spec.jobTemplate.spec.template.spec);
      if (kind !== "StatefulSet" || spec.template === undefined) continue;
      for (let n = 0; n < (spec.replicas ?? 1); n++) {
        const pod = { name: `${metadata.name}-${n}`, at: this.running.size + pods.length, spec: spec.template.spec };
        pods.push(pod);
        const names = `${pod.name}.${spec.serviceName} ${spec.serviceName}`;
        fs.appendFileSync(`${this.#image}/etc/hosts`, `${this.net.address(pod.at)} ${names}\n`);
      }
    }
    for (const pod of pods) this.running.set(pod, this.#start(pod, pod.spec.containers[0]));
  }

  #start(pod: Pod, container: Container, argv = argumentsOf(container)): OpenCommand {
    const { runAsUser = 0, runAsGroup = 0 } = pod.spec.securityContext ?? {};
    const user = `${runAsUser}:${runAsGroup}`;
    for (const path of this.#programs.keys()) if (!fs.existsSync(this.#image + path)) this.#write(path, "");
    const bind = (from: string, to: string, isReadOnly = true): string =>
      `mount --bind ${isReadOnly ? "-o ro" : ""} ${quoted(from)} ${quoted(this.#image + to)}`;
    const mounts = [
      bind(this.#image, ""),
      ...SYSTEM.map((path) => `mount --rbind ${path} ${quoted(this.#image + path)}`),
      bind(ROOT, PACKAGE),
      ...[...this.#programs].map(([to, from]) => bind(from, to)),
      ...container.volumeMounts.map(({ name, mountPath, readOnly = false }) => {
        fs.mkdirSync(this.#image + mountPath, { recursive: true });
        return bind(this.#volume(pod, name, user), mountPath, readOnly);
      }),
    ];
    const variables = [...this.#environment(pod, container)].map(([name, value]) => `${name}=${value}`);
    const script = `${mounts.join("\n")}\nexec "$@"`;
    const chroot = ["chroot", `--userspec=${user}`, this.#image, "env", "-i", "-C", "/data", ...variables, ...argv];
    const [name = "", ...args] = [
      ...this.net.prefix(pod.at),
      "unshare",
      "--mount",
      "sh",
      "-ec",
      script,
      "sh",
      ...chroot,
    ];
    const child = spawn(name, args, { stdio: ["ignore", "pipe", "pipe"] });
    this.#cleanup.add(() => void child.kill("SIGKILL"));
    return new OpenCommand(child);
  }

  #environment(pod: Pod, { image, envFrom = [], env = [] }: Container): Map<string, string> {
    const found = new Map([["PATH", "/opt/bin:/usr/bin:/usr/sbin:/bin"]]);
    if (image === "drumline") found.set("NODE_ENV", "production");
    const apps = /^ENV DRUMLINE_APPS="(.*)"$/m.exec(DOCKERFILE)?.[1] ?? "";
    if (pod.name.startsWith("drumline-nodehost-")) found.set("DRUMLINE_APPS", apps.replace("$MODULE", "app.mjs"));
    for (const [key, value] of envFrom.flatMap(({ secretRef }) => [...this.#read(`secret/${secretRef.name}`)])) {
      found.set(key, value);
    }
    const fields: Record<string, string> = {
      "metadata.name": pod.name,
      "spec.nodeName": `node-${pod.name.at(-1)}`,
      // As in a cluster that does not copy the label of the node.
      "metadata.labels['topology.kubernetes.io/zone']": "",
    };
    for (const { name, value, valueFrom: { fieldRef, secretKeyRef } = {} } of env) {
      const filled = value?.replace(/\$\((\w+)\)/g, (all, other: string) => found.get(other) ?? all);
      const secret = secretKeyRef && this.#read(`secret/${secretKeyRef.name}`).get(secretKeyRef.key);
      found.set(name, filled ?? secret ?? fields[fieldRef?.fieldPath ?? ""] ?? assert.fail(`${name} has no value`));
    }
    return found;
  }

  /** Claims and `emptyDir` begin empty. */
  #volume(pod: Pod, name: string, user: string): string {
    const directory = join(this.dir, "volumes", pod.name, name);
    if (fs.mkdirSync(directory, { recursive: true }) === undefined) return directory;
    const { configMap, secret } = pod.spec.volumes.find((volume) => volume.name === name) ?? {};
    const source = configMap ? `configmap/${configMap.name}` : secret && `secret/${secret.secretName}`;
    for (const [file, text] of source === undefined ? [] : this.#read(source)) {
      fs.writeFileSync(join(directory, file), text, { mode: 0o440 });
    }
    command("chown", "-R", user, directory);
    return directory;
  }

  #read(name: string): Map<string, string> {
    return this.#stored.get(name) ?? assert.fail(`the recipe has not created ${name}`);
  }

  #write(path: string, text: string): void {
    fs.mkdirSync(dirname(this.#image + path), { recursive: true });
    fs.writeFileSync(this.#image + path, text);
  }

  #link(path: string, target: string): void {
    fs.mkdirSync(dirname(this.#image + path), { recursive: true });
    fs.symlinkSync(target, this.#image + path);
  }
}

function argumentsOf({ image, command, args = [] }: Container): readonly string[] {
  const entrypoint: string[] = image.startsWith("nats:")
    ? ["nats-server"]
    : parse(/^ENTRYPOINT (.*)$/m.exec(DOCKERFILE)?.[1] ?? "");
  return [...(command ?? entrypoint), ...args];
}

async function succeeded(running: OpenCommand): Promise<string> {
  assert.equal(await running.exited, 0, running.output);
  return running.output;
}

function filesAt(path: string): string[] {
  return fs.statSync(path).isDirectory() ? fs.readdirSync(path).map((name) => join(path, name)) : [path];
}

function quoted(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`;
}
