/** One of three real nodes is stopped and continued many times a second, as under a tight CPU limit. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connectAsync, type MqttClient } from 'mqtt';
import { errorText } from '../../src/base/errors.ts';
import { builtCommand } from '../integration/built-package.ts';
import { type Program, Programs } from '../integration/process-fixture.ts';

/** A node runs for `runMs` of each `periodMs`. */
interface Share {
  readonly runMs: number;
  readonly periodMs: number;
}

const isLong = process.env['SCALEBUS_LONG'] === '1';
const onePercent: Share = { runMs: 2, periodMs: 200 };
const shares = isLong ? [{ runMs: 5, periodMs: 100 }, onePercent, { runMs: 2, periodMs: 400 }] : [onePercent];
/** The short run outlasts the 20 s after which a broker disconnects a device whose report waits. */
const starvedMs = isLong ? 120_000 : 30_000;
/** It only ends a wait that would hang. */
const patienceMs = 90_000;
const names = ['a', 'b', 'c'];
const keys = {
  SCALEBUS_KEY: 'the key of a cluster with a starved node',
  SCALEBUS_DATA_KEY: 'Hn4s8Wq1Zt6Vb3Kx9Lm2Rc7Yd5Fg0Jp8Ue1Ai4Oo',
};
const resources = `{ kind: stream, name: reports, topics: [/device/*/*/message/**] }
---
{ kind: history, name: plant }
---
{ kind: rule, name: hot, from: '/device/boiler/{device}/message/property/report', each: device, alarm: { raise: value.properties.temperature > 90 } }
`;

/** Three nodes on a loopback network of their own, with devices at a and b. */
class Plant {
  readonly dropped = new Set<string>();
  readonly acknowledged = new Set<string>();
  readonly #network: number;
  readonly #folder = mkdtempSync(join(tmpdir(), 'scalebus-starved-'));
  readonly #programs = new Programs();
  readonly #nodes = new Map<string, Program>();
  readonly #devices: MqttClient[] = [];
  readonly #timers: NodeJS.Timeout[] = [];

  constructor(network: number) {
    this.#network = network;
  }

  async start(): Promise<void> {
    const voters = names.map((name) => `${this.#hostOf(name)}:7700`);
    for (const name of names) {
      const host = this.#hostOf(name);
      const own = { name, listen: `${host}:7700`, mqtt: `${host}:1883`, data: join(this.#folder, name) };
      const config = JSON.stringify({ ...own, seeds: voters, registry: voters, profile: 'lan' });
      const words = ['node', '--config', this.#write(`${name}.yaml`, config)];
      this.#nodes.set(name, this.#programs.runCommand(name, words, keys));
    }
    await Promise.all(Array.from(this.#nodes.values(), (node) => node.until(/^mqtt /m, 0, patienceMs)));
    await this.untilOutput(['apply', '-f', this.#write('resources.yaml', resources), '--wait'], /exit 0$/);
    await this.untilOutput(['status', '--check'], /exit 0$/);
    for (let index = 0; index < 24; index += 1) await this.#connect(`b${index}`, index);
  }

  /** Starves c until the signal is aborted. */
  async starve({ runMs, periodMs }: Share, signal: AbortSignal): Promise<void> {
    const node = this.#nodes.get('c') ?? assert.fail();
    while (!signal.aborted) {
      node.kill('SIGSTOP');
      await pause(periodMs - runMs);
      node.kill('SIGCONT');
      await pause(runMs);
    }
  }

  /** The warnings of the nodes. */
  get logs(): string {
    return Array.from(this.#nodes, ([name, { errors }]) => `${name}:\n${errors}`).join('\n');
  }

  /** Runs a command at a, and returns its output, followed by its exit code. */
  run(words: readonly string[]): Promise<string> {
    const line = [builtCommand(), ...words, '--node', `${this.#hostOf('a')}:7700`];
    const options = { env: { ...process.env, ...keys, NO_COLOR: '1' }, timeout: patienceMs, maxBuffer: 2 ** 26 };
    return new Promise((resolve) => {
      execFile(process.execPath, line, options, (error, out, errors) =>
        resolve(`${out}${errors}exit ${error === null ? 0 : (error.code ?? error.signal)}`),
      );
    });
  }

  async untilOutput(words: readonly string[], pattern: RegExp): Promise<string> {
    const endMs = performance.now() + patienceMs;
    for (;;) {
      const output = await this.run(words);
      if (pattern.test(output)) return output;
      if (performance.now() > endMs) assert.match(output, pattern);
      // A command takes about as much CPU time as the nodes need in this pause.
      await pause(5000);
    }
  }

  async stop(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    for (const device of this.#devices) device.end(true);
    await this.#programs.stop();
    rmSync(this.#folder, { recursive: true });
  }

  async #connect(clientId: string, index: number): Promise<void> {
    const url = `mqtt://${this.#hostOf(index % 2 === 0 ? 'a' : 'b')}`;
    const device = await connectAsync(url, { clientId, clean: false, reconnectPeriod: 0 });
    const drop = (): void => void this.dropped.add(clientId);
    this.#devices.push(device.on('error', drop).on('close', drop));
    let count = 0;
    const report = (): void => {
      const id = `${clientId}-${(count += 1)}`;
      const payload = JSON.stringify({ temperature: 50, id });
      device.publish(`boiler/${clientId}/report`, payload, { qos: index % 5 === 0 ? 2 : 1 }, (error) => {
        if (error) drop();
        else this.acknowledged.add(id);
      });
    };
    this.#timers.push(setInterval(report, 2000));
    await pause(80);
  }

  #hostOf(name: string): string {
    return `127.0.${this.#network}.${names.indexOf(name) + 1}`;
  }

  #write(name: string, text: string): string {
    const path = join(this.#folder, name);
    writeFileSync(path, text);
    return path;
  }
}

async function checkStarvation(plant: Plant, share: Share): Promise<void> {
  const end = new AbortController();
  const starving = plant.starve(share, end.signal);
  const minimum = pause(starvedMs);
  try {
    await pause(starvedMs / 2);
    assert.doesNotMatch(await plant.untilOutput(['status'], /Node c is starved of CPU time/), /certificate/);
    await minimum;
  } finally {
    end.abort();
    await starving;
  }
  assert.deepEqual([...plant.dropped], []);
  await plant.untilOutput(['registry', 'ls', '/placement/mqtt/slots'], /owner\W+c\W/);
  await plant.untilOutput(['status', '--check'], /exit 0$/);
  const acknowledged = [...plant.acknowledged];
  const stored = new Set((await plant.run(['stream', 'read', 'reports', '--until-now'])).match(/b\d+-\d+/g));
  assert.ok(acknowledged.length > 0);
  assert.deepEqual(
    acknowledged.filter((id) => !stored.has(id)),
    [],
  );
  assert.deepEqual([...plant.dropped], []);
}

/** Resolves with what went wrong, so that a trial can end before its test begins. */
async function runTrial(share: Share, network: number): Promise<Error | undefined> {
  const plant = new Plant(network);
  try {
    await plant.start();
    await checkStarvation(plant, share);
    return undefined;
  } catch (error) {
    return new Error(`${errorText(error)}\n${plant.logs}`, { cause: error });
  } finally {
    await plant.stop();
  }
}

describe('a real node that is starved of CPU time', function starvedNode() {
  // Every wait of a trial has its own limit.
  this.timeout(0);
  let trials: readonly Promise<Error | undefined>[] = [];

  before(function start() {
    // Only Linux has more than one loopback address.
    if (process.platform !== 'linux') this.skip();
    builtCommand();
    // The clusters mostly wait, so they run side by side.
    trials = shares.map((share, index) => runTrial(share, index + 1));
  });

  for (const [index, { runMs, periodMs }] of shares.entries()) {
    it(`costs the others no device and no report with ${(100 * runMs) / periodMs} % of the time, and takes its share again`, async () => {
      assert.ifError(await trials[index]);
    });
  }
});
