import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createProgram } from '../../src/cli/commands.ts';
import type { GuestNode } from '../../src/host/commands/guest-node.ts';
import type { SimCluster } from '../../src/testing/sim-cluster.ts';
import { attachGuest } from '../node/sim-guest.ts';
import { settleLoading } from '../settle-loading.ts';
import { KeptTerminal } from './cli-fixture.ts';

/** Types a line of a guide for the simulated node `a`, and returns what it prints. It must succeed. `files` has the texts of the files that it names. */
export async function typeCommand(
  cluster: SimCluster,
  line: string | undefined,
  files: Readonly<Record<string, string>> = {},
): Promise<string> {
  const [program, ...words] = line?.split(' ') ?? [];
  assert.equal(program, 'scalebus');
  const [terminal, folder] = [new KeptTerminal(), mkdtempSync(join(tmpdir(), 'scalebus-typed-'))];
  try {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
    const args = words.map((word) => (Object.hasOwn(files, word) ? join(folder, word) : word));
    assert.equal(await createProgram(terminal, () => connect(cluster)).run(args), 0, terminal.notes.join('\n'));
    return terminal.lines.join('\n');
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** A command reads files and pauses in real time. Simulated time passes only within its calls, so each machine gives the same run. */
async function connect(cluster: SimCluster): Promise<GuestNode> {
  const settle = <T>(work: Promise<T>): Promise<T> => settleLoading(cluster.simulator, work);
  const guest = await settle(attachGuest(cluster, undefined, { addresses: ['a:7700'] }));
  const [instances, invoke, stop] = [guest.instances.bind(guest), guest.invoke.bind(guest), guest.stop.bind(guest)];
  guest.instances = (service) => settle(instances(service));
  guest.stop = () => settle(stop());
  guest.invoke = async (...call) => {
    const answer = await settle(invoke(...call));
    // The nodes go on with the work that the call has begun.
    await cluster.pass(10_000);
    return answer;
  };
  return guest;
}
