import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { mkdirSync, readFileSync, statfsSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { quote } from '../../scripts/gates/run-command.ts';
import { buildRelease } from '../compatibility/previous-release.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { type Program, rootFolder } from '../integration/process-fixture.ts';
import { packInto, UserFolder } from '../package/user-folder.ts';

/** The machines 10.0.0.1 to 10.0.0.4 of the guide. The last one is a spare. */
export const machineNames = ['a', 'b', 'c', 'd'] as const;

/** The name of a machine and of its node. */
export type MachineName = (typeof machineNames)[number];

/** Which package runs a node or a command. */
export type Version = 'previous' | 'current';

/** Only a test that fails waits this long. */
export const waitMs = 120_000;

/** A block of *Run in production*. */
export function guideBlock(name: string): string {
  return readNamedBlock('docs/guide/production.md', name);
}

/**
 * The machines of *Run in production* on this one. Each has a folder, a certificate and a loopback address of its own, which needs Linux.
 * Commands and files are given as the guide prints them, and only their addresses and absolute paths change.
 */
export class Machines {
  readonly folder: UserFolder = new UserFolder();
  /** The variables of all nodes and commands. */
  readonly env: Record<string, string> = {
    SCALEBUS_KEY: 'the key of the reference installation',
    SCALEBUS_DATA_KEY: 'q3Vd8LxT1nRw6KcZ0mYh5GbP9sJf2AeU',
    SCALEBUS_NODE: '10.0.0.1:7700',
    SCALEBUS_TLS_CA: 'ca.pem',
    CURL_CA_BUNDLE: 'ca.pem',
    no_proxy: '*',
  };
  /** Gives each node that starts an empty disk of this size, which needs root. Only its process has the mount, so that ends with it. */
  diskMebibytes: number | undefined;
  readonly #network = `127.${randomInt(1, 255)}.${randomInt(256)}.`;
  /** Every process that ran a node, the newest last. */
  readonly #nodes: Array<{ readonly name: MachineName; readonly program: Program }> = [];

  /** What all nodes have logged, each line behind the name of its node. */
  get log(): string {
    return this.#nodes.map(({ name, program }) => program.errors.replaceAll(/^(?=.)/gm, `${name}: `)).join('');
  }

  /** The address 10.0.0.100 of *Run behind a load balancer*. The certificates of all nodes are valid for it. */
  get balancerHost(): string {
    return `${this.#network}100`;
  }

  async prepare(): Promise<void> {
    await this.#unpack();
    const request = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 365';
    await this.folder.type(`${request} -subj /CN=ca -keyout ca.key -out ca.pem`);
    for (const name of machineNames) {
      const subject = `-subj /CN=${name} -addext subjectAltName=DNS:${name},IP:${this.hostOf(name)},IP:${this.balancerHost}`;
      await this.folder.type(`${request} ${subject} -CA ca.pem -CAkey ca.key -keyout ${name}.key -out ${name}.pem`);
    }
  }

  hostOf(name: MachineName): string {
    return `${this.#network}${machineNames.indexOf(name) + 1}`;
  }

  /** Writes the config file of a machine from one that is written for `a`. */
  configure(name: MachineName, config: string): void {
    const own = config.replaceAll(/(?<=: (?:mqtts:\/\/)?)10\.0\.0\.1/g, this.hostOf(name));
    this.folder.write(`${name}/etc/scalebus/node.yaml`, this.#toLocal(own, name));
  }

  start(name: MachineName, version: Version = 'current'): void {
    const mount = `mount -t tmpfs -o size=${this.diskMebibytes}m,mode=700 disk /var/lib/scalebus`;
    const onDisk = `mkdir -p /var/lib/scalebus; ln -sfn "/proc/$$/root$PWD" ${name}.view; exec unshare --mount sh -c '${mount} && exec "$@"' sh`;
    const exec = this.diskMebibytes === undefined ? 'exec' : onDisk;
    this.startWith(`${exec} ${guideBlock('start').replace('--name a', `--name ${name}`)}`, name, version);
  }

  /** Takes all but this share of a disk of `diskMebibytes`, as another program would. */
  fillDisk(name: MachineName, freeShare: number): void {
    const disk = join(this.folder.path, `${name}.view`, this.#toLocal('/var/lib/scalebus', name));
    const { bavail, blocks, bsize } = statfsSync(disk);
    assert.equal((blocks * bsize) / 2 ** 20, this.diskMebibytes, 'the node has a disk of its own');
    writeFileSync(join(disk, 'filler'), new Uint8Array(Math.floor(bavail - blocks * freeShare) * bsize));
  }

  startWith(line: string, name: MachineName, version: Version = 'current'): void {
    this.#nodes.push({ name, program: this.#open(line, name, version) });
  }

  /** The newest process of a node. */
  node(name: MachineName): Program {
    return this.#nodes.findLast((one) => one.name === name)?.program ?? assert.fail(`${name} has never run`);
  }

  /** Runs lines in a shell, and returns their standard output. Throws when one fails. */
  async type(lines: string, on: MachineName = 'a', version: Version = 'current'): Promise<string> {
    const program = this.#open(lines, on, version);
    assert.equal(await program.exit(waitMs), 0, `${lines}\n${program.out}${program.errors}`);
    return program.out;
  }

  #open(lines: string, name: MachineName, version: Version): Program {
    const installed = version === 'current' ? 'package' : buildRelease();
    const command = `${quote(process.execPath)} ${quote(join(installed, 'dist/cli/main.js'))}`;
    const env = { ...this.env, SCALEBUS_TLS_CERT: `${name}.pem`, SCALEBUS_TLS_KEY: `${name}.key` };
    const variables = Object.entries(env).map(([key, value]) => `${key}=${quote(value)}`);
    const script = this.#toLocal(`set -e; export ${variables.join(' ')}\n${lines}`, name);
    return this.folder.start(script.replaceAll('npx scalebus', command));
  }

  #toLocal(text: string, name: MachineName): string {
    // The addresses 10.0.1.x are those of a second site.
    return text
      .replaceAll('10.0.1.', `${this.#network}1`)
      .replaceAll('10.0.0.', this.#network)
      .replaceAll(/\/(?:etc|var\/lib)\/scalebus/g, `${name}$&`);
  }

  /** The package finds only the dependencies that it declares. They come from the checkout, so no registry is needed. */
  async #unpack(): Promise<void> {
    await this.folder.type(`tar -xzf ${await packInto(this.folder)}`);
    const manifest = readFileSync(join(this.folder.path, 'package/package.json'), 'utf8');
    for (const name of Object.keys((JSON.parse(manifest) as { dependencies: object }).dependencies)) {
      const link = join(this.folder.path, 'node_modules', name);
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(join(rootFolder, 'node_modules', name), link);
    }
    symlinkSync('../package', join(this.folder.path, 'node_modules/scalebus'));
  }
}
