import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { hashSync } from 'bcryptjs';
import { eventually, Program } from '../../integration/process-fixture.js';
import { UserFolder } from '../../package/user-folder.js';

/** The key of the cluster, and every password. */
export const secret = 'choose a long password';

/** Stands for a container or a machine: a loopback address and a folder of its own. So ports stay as the files have them. */
export class Machine {
  readonly folder: UserFolder = new UserFolder();
  readonly host: string;
  /** The variables of each command. */
  env: Readonly<Record<string, string>> = {};
  readonly #network: string;
  readonly #programs: Program[] = [];

  constructor(network: string, number: number) {
    this.#network = network;
    this.host = `${network}.${number}`;
    for (const path of ['run/secrets', 'run/secrets/scalebus', 'etc/scalebus']) {
      this.folder.write(`${path}/mqtt-passwords`, `sensor:${hashSync(secret, 4)}\n`);
    }
    // A new volume has this folder.
    this.folder.write('data/lost+found/file', '');
  }

  /** Replaces the addresses and paths of a deployment. */
  localize(text: string): string {
    const address = (number: number): string => `${this.#network}.${number}:7700`;
    return text
      .replaceAll(/\b(?:0\.0\.0\.0|127\.0\.0\.1)\b/g, this.host)
      .replaceAll(/\b10\.0\.0\./g, `${this.#network}.`)
      .replaceAll(/\b([abc]):7700/g, (_all, name: string) => address('abc'.indexOf(name) + 1))
      .replaceAll(/scalebus-(\d)\.scalebus-nodes:7700/g, (_all, pod: string) => address(Number(pod) + 1))
      .replace('dns:scalebus-nodes:7700', [1, 2, 3].map(address).join())
      .replace(/^\/(?=data|run|etc|var)/, `${this.folder.path}/`);
  }

  /** The file `pid` gets the id of the first process that runs here. */
  start(words: readonly string[]): Program {
    const variables = Object.entries({ ...this.env, SCALEBUS_NODE: '127.0.0.1:7700' });
    const env = Object.fromEntries(variables.map(([name, value]) => [name, this.localize(value)]));
    const line = words.map((word) => `'${this.localize(word).replaceAll("'", String.raw`'\''`)}'`).join(' ');
    const options = { env, cwd: this.folder.path, terminal: true };
    const program = new Program(line, [`[ -e pid ] || echo $$ > pid; exec ${line}`], options);
    this.#programs.push(program);
    return program;
  }

  /** Resolves with the output of a command that succeeds. */
  async run(words: readonly string[]): Promise<string> {
    const program = this.start(words);
    assert.equal(await program.exit(120_000), 0, program.errors);
    return program.out;
  }

  /** Runs a command of scalebus that uses the node. All machines share a few cores, so it waits longer than usual. */
  ask(line: string): Promise<string> {
    return this.run(['scalebus', ...line.split(' '), '--timeout', '100s']);
  }

  /** Waits until the node listens, and then until it passes a probe. */
  async probe(node: Program | undefined, path = '/readyz'): Promise<void> {
    await node?.until(/mqtt/, 0, 120_000);
    await eventually(path, async () => (await fetch(`http://${this.host}:7780${path}`)).ok, 120_000);
  }

  async stop(): Promise<void> {
    for (const program of this.#programs) if (program.isRunning) program.kill('SIGKILL');
    await Promise.all(this.#programs.map((program) => program.exit()));
    this.folder.remove();
  }
}

/** Three machines in a network that no other test uses. */
export function createMachines(): readonly [Machine, Machine, Machine] {
  const network = `127.${randomInt(11, 250)}.${randomInt(1, 250)}`;
  return [new Machine(network, 1), new Machine(network, 2), new Machine(network, 3)];
}
