import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { hasNamespaces, inNamespace, inNamespaceOf } from '../../scripts/gates/run-command.ts';
import { Program, rootFolder } from '../integration/process-fixture.ts';

/** npm asks the registry only for what it does not have yet. */
const env = { npm_config_prefer_offline: 'true', npm_config_audit: 'false', npm_config_fund: 'false' };

/** A folder outside the checkout, as a user has one: no package.json of this project stands above it. */
export class UserFolder {
  readonly path: string = mkdtempSync(join(tmpdir(), 'scalebus-user-'));
  readonly #running: Program[] = [];
  /** The process that holds the namespace of `isolate`. */
  #holderPid: number | undefined;

  write(name: string, text: string): void {
    const file = join(this.path, name);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
  }

  /** Starts what a person types in a terminal. */
  start(line: string): Program {
    // Only npm may need the machine's own authorities.
    const isNpm = /\bnpm /.test(line);
    const own = isNpm ? env : { ...env, NODE_EXTRA_CA_CERTS: '' };
    const whole = isNpm || this.#holderPid === undefined ? line : `exec ${inNamespaceOf(this.#holderPid, line)}`;
    const program = new Program(line, [whole], { cwd: this.path, terminal: true, env: own });
    this.#running.push(program);
    return program;
  }

  /**
   * Until `stop`, all lines but those with npm run in one network namespace, if this machine can make one. A node without options takes
   * the usual ports, and looks for other nodes on them.
   */
  async isolate(): Promise<void> {
    if (!hasNamespaces()) return;
    const holder = this.start(inNamespace(`echo $$ && exec tail --pid=${process.pid} -f /dev/null`));
    this.#holderPid = Number((await holder.until(/^\d+(?=\n)/))[0]);
  }

  /** Types a line, waits for its end, and returns what it printed; throws if it fails. */
  async type(line: string): Promise<string> {
    const program = this.start(line);
    const code = await program.exit(installTimeoutMs);
    if (code !== 0) throw new Error(`${line}: exit code ${code}\n${program.out}\n${program.errors}`);
    return program.out;
  }

  /** The commit of the package that is installed in a project of this folder, or the word `undefined`. */
  async readCommit(project: string): Promise<string> {
    const loader = `./${project}/node_modules/scalebus/dist/chunks/loader.cjs`;
    return (await this.type(`node -p "String(require('${loader}').buildCommit)"`)).trim();
  }

  /** Ends what still runs here. */
  async stop(): Promise<void> {
    this.#holderPid = undefined;
    const running = this.#running.splice(0).filter((program) => program.isRunning);
    for (const program of running) program.kill('SIGKILL');
    await Promise.all(running.map((program) => program.exit()));
  }

  remove(): void {
    rmSync(this.path, { recursive: true, force: true });
  }
}

/** An installation downloads packages, on a machine that may be busy. */
export const installTimeoutMs = 480_000;

/** What the examples of the documents need beside the package, in the versions that this project tests with. */
const companions = ['mqtt', 'zod', 'esbuild', 'typescript', '@types/node'];
let packed: Promise<string> | undefined;
let installed: Promise<UserFolder> | undefined;

/** The folder of a user who has installed the package from its tarball, made once for all tests of a run. */
export function installedFolder(): Promise<UserFolder> {
  installed ??= install();
  return installed;
}

async function install(): Promise<UserFolder> {
  const folder = new UserFolder();
  process.once('exit', () => folder.remove());
  const tarball = await packInto(folder);
  const { devDependencies } = JSON.parse(readFileSync(join(rootFolder, 'package.json'), 'utf8')) as {
    readonly devDependencies: Readonly<Record<string, string>>;
  };
  const others = companions.map((name) => `'${name}@${devDependencies[name] ?? 'latest'}'`);
  await folder.type(`npm install ${tarball} ${others.join(' ')}`);
  return folder;
}

/** Puts the tarball into a folder, and returns its path from there. It is built and packed once for all tests of a run. */
export async function packInto(folder: UserFolder): Promise<string> {
  packed ??= pack();
  const tarball = await packed;
  copyFileSync(tarball, join(folder.path, basename(tarball)));
  return `./${basename(tarball)}`;
}

/** Does what `npm publish` does before it sends. */
async function pack(): Promise<string> {
  const folder = new UserFolder();
  process.once('exit', () => folder.remove());
  const printed = await folder.type(`npm pack --silent --pack-destination . '${rootFolder}'`);
  return join(folder.path, printed.trim().split('\n').at(-1) ?? '');
}
