import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { joinTimeoutMs } from '../patient-join.ts';
import { Ipc, type IpcMessage } from './ipc.ts';
import { drawLabel, eventually } from './process-fixture.ts';

const yearMs = 365 * 86_400_000;

interface Process {
  readonly child: ChildProcess;
  readonly ipc: Ipc;
  readonly address: string;
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.kill('SIGKILL')) await once(child, 'exit');
}

/** A record that may only stay for a second shows that retention has run. */
async function countAfterRetention({ ipc }: Process, witness: string): Promise<number> {
  await eventually(`${witness} is empty`, async () => (await ipc.ask('count', witness)) === 0, 60_000);
  return ipc.ask('count', 'kept');
}

describe('a real process whose clock jumps by a year', function wrongClock() {
  this.timeout(240_000);
  const children: ChildProcess[] = [];
  const label = drawLabel();
  let folder: string;

  /** Each node has another address of the loopback, and so counts as a machine. */
  async function start(number: number, offsetMs: number, seeds: readonly string[]): Promise<Process> {
    const name = `n${number}`;
    const data = join(folder, name);
    const options = {
      name,
      host: `127.0.0.${number}`,
      port: 0,
      seeds,
      label,
      joinTimeoutMs,
      data,
      registry: number === 1,
    };
    const child = fork(join(import.meta.dirname, 'clock-program.ts'), [JSON.stringify(options), String(offsetMs)], {
      execArgv: [],
    });
    children.push(child);
    const ipc = new Ipc({
      send: (message) => child.send(message),
      listen: (take) => child.on('message', (message: IpcMessage) => take(message)),
    });
    const address = await new Promise<string>((resolve, reject) => {
      ipc.serve('started', resolve);
      child.once('exit', (code) => reject(new Error(`${name} has ended with ${code}`)));
    });
    return { child, ipc, address };
  }

  before(function createFolder() {
    // Other systems have only one address on the loopback.
    if (process.platform !== 'linux') this.skip();
    folder = mkdtempSync(join(tmpdir(), 'scalebus-clock-'));
  });
  after(async () => {
    await Promise.all(children.map(kill));
    if (children.length > 0) rmSync(folder, { recursive: true });
  });

  it('keeps its records, also after a crash, and is outvoted by two others', async () => {
    let home = await start(1, 0, []);
    await home.ipc.ask('append', { name: 'kept', ageMs: 7 * 86_400_000 });
    await home.ipc.ask('append', { name: 'first', ageMs: 1000 });
    await home.ipc.ask('jump', yearMs);
    assert.equal(await countAfterRetention(home, 'first'), 1);
    assert.match((await home.ipc.ask<string[]>('clocks', undefined)).join(), /n1: it is 365 days ahead of the last/);

    await kill(home.child);
    home = await start(1, yearMs, []);
    assert.match((await home.ipc.ask<string[]>('clocks', undefined)).join(), /n1: it is 365 days ahead of the last/);

    const { ipc, address } = home;
    await Promise.all([2, 3].map((number) => start(number, 0, [address])));
    const readClocks = async (): Promise<string> => (await ipc.ask<string[]>('clocks', undefined)).join();
    await eventually('n1 is outvoted', async () => /ahead of most machines/.test(await readClocks()), 60_000);
    await ipc.ask('jump', 0);
    assert.deepEqual([await readClocks(), await ipc.ask('count', 'kept')], ['', 1]);

    await ipc.ask('jump', -yearMs);
    assert.ok(Math.abs(await ipc.ask<number>('errorMs', undefined)) < 60_000);
  });
});
