/** A node that keeps runs and serves HTTP, or one that works on them. It is compiled to run the built package. */
import { once } from 'node:events';
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { createConsole, createNode, type JobOptions, type NodeOptions } from '../../../src/index.ts';
import type { Attempt, Loss } from './repeat-checker.ts';

/** What the process is started with. */
export interface JobNodeOrder {
  readonly options: NodeOptions;
  readonly eventFile: string;
  readonly listen?: string;
  readonly job?: JobOptions;
}

const { options, eventFile, listen, job } = JSON.parse(process.argv[2] ?? '') as JobNodeOrder;
const file = openSync(eventFile, 'a');
const note = (event: Attempt | Loss): number => writeSync(file, `${JSON.stringify(event)}\n`);
const node = createNode(options);
await node.start();
const holder = `${node.name}/${node.members().find(({ name }) => name === node.name)?.epoch}`;
let sessions = 1;

if (listen !== undefined) {
  await createConsole(node, { listen, authenticate: () => ({ name: 'local', mayChange: true }) }).start();
}
if (job !== undefined) {
  await node.jobs.define<{ failures: number; hangs: boolean }>(
    'mail',
    job,
    async ({ id, attempt, token, input, signal }) => {
      const [throws, lease] = [attempt <= input.failures, `${holder}/${sessions}`];
      note({ id, attempt, token, atMs: Date.now(), throws, lease, holders: [holder, lease] });
      // The work takes time, so that a kill interrupts some.
      await (input.hangs && attempt === 1 ? once(signal, 'abort') : sleep(5));
      if (throws) throw new Error('planned failure');
      return token;
    },
  );
}
await node.startup.whenReady();
process.stdout.write(`ready as ${holder}\n`);

// On a busy machine a session can end without a kill. The leases of HTTP workers end with that of their node.
for (;;) {
  const [session] = await Promise.allSettled([node.registry.session()]);
  if (session.status === 'rejected') {
    await sleep(100);
    continue;
  }
  if (!session.value.lost.aborted) await once(session.value.lost, 'abort');
  note({ lost: job === undefined ? holder : `${holder}/${sessions}` });
  sessions += 1;
}
