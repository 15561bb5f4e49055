/** The hidden records of a stream whose leader is of today, and whose follower is of the previous release. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode, StreamInfo } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { needRelease, previousRelease } from './previous-release.ts';
import { readValues } from './plant.ts';
import { loadRelease, loadToday, quiet } from './product.ts';

const readInfo = async ({ streams }: ClusterNode): Promise<StreamInfo> => (await streams.open('journal')).info();

describe(`a follower of ${previousRelease.version} during a grace period`, function gracePeriod() {
  this.timeout(180_000);
  const nodes: ClusterNode[] = [];
  let folder = '';

  before(function prepare() {
    needRelease(this);
    folder = mkdtempSync(join(tmpdir(), 'scalebus-grace-'));
  });
  after(async () => {
    for (const node of nodes.toReversed()) await node.stop();
    if (folder !== '') rmSync(folder, { recursive: true });
  });

  it('gets the hidden records that it has missed, and has all records after a rollback', async () => {
    const products = { old: await loadRelease(), today: await loadToday() };
    const common = { port: 0, label: drawLabel(), joinTimeoutMs, logger: quiet };
    const start = async (name: keyof typeof products): Promise<ClusterNode> => {
      const seeds = nodes.slice(0, 1).map(({ address }) => address);
      const registry = name === 'today' ? true : { voters: seeds };
      const node = products[name].createNode({ ...common, name, seeds, registry, data: join(folder, name) });
      nodes.push(node);
      await node.start();
      return node;
    };
    const leader = await start('today');
    const apply = async (events: number): Promise<void> => {
      const text = `{ kind: stream, name: journal, copies: 2, strict: false, retention: { events: ${events} } }`;
      await leader.resources.wait((await leader.resources.apply([{ file: 'journal.yaml', text }])).revision, 60_000);
    };
    const written: number[] = [];
    const write = async (): Promise<void> => {
      const stream = await leader.streams.open('journal');
      for (let count = 0; count < 20; count += 1) await stream.append(written.push(written.length) - 1);
    };
    const awaitFollower = (): Promise<void> =>
      eventually('the follower is in sync', async () => (await readInfo(leader)).copy === 'old', 60_000);

    await apply(1000);
    const stopped = await start('old');
    await awaitFollower();
    await write();
    await apply(5);
    await stopped.stop();
    await write();
    await eventually('the leader hides records', async () => (await readInfo(leader)).first === 36, 60_000);
    const follower = await start('old');
    await awaitFollower();
    await leader.resources.wait((await leader.resources.rollback()).revision, 60_000);
    await awaitFollower();
    await leader.stop();
    await eventually('the follower leads', async () => (await readInfo(follower)).home === 'old', 60_000);
    assert.deepEqual(await readValues(follower, 'journal'), written);
  });
});
