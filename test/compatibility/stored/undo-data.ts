/** Data that a commit has discarded, and that stays on disk for a rollback. This grace period came with 0.3.0. */
import assert from 'node:assert/strict';
import { filter, firstValueFrom } from 'rxjs';
import { readField } from '../../../src/base/errors.ts';
import type { ClusterNode } from '../../../src/index.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { readValues } from '../plant.ts';

/** The revision that has all data, and the time of the hidden reading. */
export interface WrittenUndo {
  readonly revision: number;
  readonly timeMs: number;
}

const dayMs = 86_400_000;
const handled = { level: 'handled' } as const;
const entries = Array.from({ length: 20 }, (_, index) => index);
const reading = { device: 'valve/v1', properties: { open: 40 } };
const rule =
  '{ kind: rule, name: tally, from: "/tally/{key}", each: key, select: { before: previous, now: value }, to: /tallied }';

const withLimits = (events: number, keep: string): string[] => [
  `{ kind: stream, name: journal, retention: { events: ${events} } }`,
  `{ kind: history, name: valves, products: [valve], keep: ${keep}, keepSummaries: ${keep} }`,
];

/** Fills a stream, a history and a rule, then lowers the limits and deletes the rule. */
export async function writeDiscardedData(node: ClusterNode): Promise<WrittenUndo> {
  const { resources } = node;
  const timeMs = Date.now() - 5 * dayMs;
  const apply = (documents: readonly string[]) =>
    resources.apply([{ file: 'undo.yaml', text: documents.join('\n---\n') }]);
  const { revision } = await apply([...withLimits(1000, '30d'), rule]);
  await resources.wait(revision, 60_000);
  const journal = await node.streams.open('journal');
  for (const entry of entries) await journal.append(entry);
  await node.history.write([{ ...reading, timeMs }]);
  await node.history.compact();
  await fillRule(node);
  for (const commit of [await apply(withLimits(5, '1d')), await resources.delete(['rule/tally'])]) {
    assert.ok(commit.changes.every(({ undoUntilMs }) => undoUntilMs !== undefined));
    await resources.wait(commit.revision, 60_000);
  }
  await awaitHidden(node);
  return { revision, timeMs };
}

/** Finds the data still hidden, and all of it back after a rollback. */
export async function checkRollback(node: ClusterNode, { revision, timeMs }: WrittenUndo): Promise<void> {
  await awaitHidden(node);
  for (const id of ['stream/journal', 'history/valves', 'rule/tally']) {
    await node.resources.wait((await node.resources.rollback(revision, id)).revision, 60_000);
  }
  await eventually('the records are back', async () => (await countRecords(node)) === entries.length);
  assert.deepEqual(await readValues(node, 'journal'), entries);
  assert.deepEqual(await readReadings(node), [{ ...reading, timeMs }]);
  // The rule may first repeat an output that was not yet confirmed when it was deleted.
  const tallied = firstValueFrom(
    node.bus.observe('/tallied').pipe(filter(({ value }) => readField(value, 'now') === 8)),
  );
  await node.bus.publishConfirmed('/tally/a', 8, handled);
  assert.deepEqual((await tallied).value, { before: 7, now: 8 });
}

/** A confirmed publish also succeeds if the rule has not got the event, so only its output shows that it has the state. */
async function fillRule({ bus }: ClusterNode): Promise<void> {
  let hasOutput = false;
  const subscription = bus.subscribe('/tallied', () => void (hasOutput = true));
  await eventually('the rule has its first event', async () => {
    if (!hasOutput) await bus.publishConfirmed('/tally/a', 7, handled).catch(recoverReport);
    return hasOutput;
  });
  subscription.stop();
}

async function awaitHidden(node: ClusterNode): Promise<void> {
  await eventually('the stream hides its old records', async () => (await countRecords(node)) === 5, 60_000);
  assert.deepEqual(await readReadings(node), []);
}

async function countRecords({ streams }: ClusterNode): Promise<number> {
  const { first = 0, next = 0 } = await (await streams.open('journal')).info();
  return next - first;
}

async function readReadings({ history }: ClusterNode): Promise<readonly unknown[]> {
  const { items } = await history.points({ devices: [reading.device], from: '7d' });
  return items.map(({ device, timeMs, properties }) => ({ device, timeMs, properties }));
}
