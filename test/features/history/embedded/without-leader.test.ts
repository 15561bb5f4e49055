import assert from 'node:assert/strict';
import { Plant } from '../../../state/resources/plant.ts';

describe('an embedded history whose leader cannot start', () => {
  it('reports the reason within 20 seconds @slow', async () => {
    const plant = new Plant(1, ['a']);
    for (const name of ['a', 'b']) await plant.add(name, { data: 'data' });
    await plant.apply('{ kind: history, name: all }');
    await plant.pass(8000);
    const inbox = await plant.settle(plant.node('a').streams.open('history.all.inbox'));
    const { home: leader } = await plant.settle(inbox.info());
    plant.kill(leader, 'reset');
    await plant.pass(30_000);
    await assert.rejects(plant.settle(plant.node(leader === 'a' ? 'b' : 'a').history.points({}), 20_000), {
      code: 'deadline-exceeded',
      message: /history all has no leader now: .*the leader of stream history\.all\.\w+, is offline/,
    });
  });
});
