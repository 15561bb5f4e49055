/** Mistakes of an operator, as steps of production.test.ts. Each leaves the resources as it has found them. */
import assert from 'node:assert/strict';
import type { Installation } from './installation.ts';
import { findMissing, type Report } from './reports-checker.ts';

const wait = '--wait --timeout 90s';

/** Applies limits that are far too low, and rolls them back. */
export async function undoWrongApply(installation: Installation): Promise<void> {
  const { machines } = installation;
  const readOld = (): Promise<string> => machines.type('npx scalebus readings ls --device meter/old --from 20d --json');
  machines.folder.write(
    'old.csv',
    `time,device,n\n${new Date(Date.now() - 10 * 86_400_000).toISOString()},meter/old,4711\n`,
  );
  const documents = [
    '{ kind: history, name: meters, products: [meter], partitions: 2, keep: 1d }',
    '{ kind: stream, name: changes, topics: [/changed/**], retention: { events: 1 } }',
  ];
  machines.folder.write('wrong.yaml', documents.join('\n---\n'));
  await machines.type('npx scalebus readings import old.csv');
  const printed = await machines.type(`npx scalebus apply -f wrong.yaml ${wait}`);
  assert.match(printed, /deletes readings, events and alarms older than 1d.*deletes all but the newest 1 records/s);
  await machines.type('npx scalebus readings compact --timeout 60s');
  await machines.type(`while npx scalebus stream info changes --json | grep -q '"first":1,'; do sleep 1; done`);
  assert.doesNotMatch(await readOld(), /"n":4711/);
  await machines.type(`npx scalebus rollback ${wait}`);
  assert.match(await readOld(), /"n":4711/);
  await installation.checkNothingLost();
}

/** Deletes a rule with active alarms and its receiver, and rolls that back. */
export async function undoDelete(installation: Installation): Promise<void> {
  const { machines } = installation;
  const before = installation.acknowledged;
  assert.match(await machines.type(`npx scalebus delete rule/fifth receiver/on-call ${wait}`), /deletes its state/);
  await machines.type(`npx scalebus rollback ${wait}`);
  // A rule gets no reports while it is deleted, and the last one of each device may still be on its way.
  const missed = since(installation, before).flatMap(({ id, n }) => [
    { id, n },
    { id, n: n + 1 },
  ]);
  installation.giveUp(missed.filter(({ n }) => n % 5 === 0));
  await machines.type(`until npx scalebus alarm ls --json | grep -q '"key":"m1-0"'; do sleep 1; done`);
  await installation.checkNothingLost();
}

/** Tries to remove an inbox and a queue, and removes the stream of a resource. */
export async function removeUsedStreams(installation: Installation): Promise<void> {
  const { machines } = installation;
  for (const stream of ['history.meters.inbox', 'bridge.cloud']) {
    await assert.rejects(machines.type(`npx scalebus stream remove ${stream}`), /belongs to the running/);
  }
  machines.folder.write('copy.yaml', '{ kind: stream, name: copy, topics: [/device/meter/*/message/property/report] }');
  await machines.type(`npx scalebus apply -f copy.yaml ${wait}; npx scalebus stream remove copy --timeout 60s`);
  const removed = installation.acknowledged;
  await installation.untilDevicesProceed();
  const later = since(installation, removed).filter(({ id }) => id.startsWith('m'));
  assert.deepEqual(findMissing(later, await installation.readStream('copy')), []);
  await machines.type('npx scalebus delete stream/copy; npx scalebus stream remove copy --timeout 60s');
  await installation.checkNothingLost();
}

function since({ acknowledged }: Installation, earlier: readonly Report[]): readonly Report[] {
  const known = new Set(earlier.map(({ id, n }) => `${id} ${n}`));
  return acknowledged.filter(({ id, n }) => !known.has(`${id} ${n}`));
}
