import assert from 'node:assert/strict';
import { HeadroomGuard } from '../../../../src/features/history/embedded/headroom-guard.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

function createGuard(disk: { spareBytes: number }): HeadroomGuard {
  const readHeadrooms = async () => [
    { node: 'a', untilShortBytes: disk.spareBytes, untilFullBytes: disk.spareBytes + 50 },
  ];
  return new HeadroomGuard({ clock: new Simulator({ seed: 1 }), readFreeSpace: readHeadrooms }, async () => false);
}

describe('the headroom guard of a leader', () => {
  it('grants space to one job at a time if there is not enough for both', async () => {
    const headroom = createGuard({ spareBytes: 100 });
    const [first, small] = [await headroom.claim(60), await headroom.claim(30)];
    const order: string[] = [];
    const second = headroom.claim(60).then(() => order.push('second begins'));
    await new Promise(setImmediate);
    order.push('first ends');
    for (const claim of [first, small]) claim.release();
    await second;
    assert.deepEqual(order, ['first ends', 'second begins']);
  });

  it('aborts a job before it reaches the reserve if others take its space', async () => {
    const disk = { spareBytes: 800 };
    const claim = await createGuard(disk).claim(500);
    await claim.consume(200);
    disk.spareBytes = 199;
    await assert.rejects(claim.consume(200), { code: 'disk-full' });
  });

  it('lets only work that frees space use the reserve', async () => {
    const headroom = createGuard({ spareBytes: 0 });
    await assert.rejects(headroom.claim(1), { code: 'disk-full' });
    await headroom.checkForSpaceFreeingWork(1000, async () => 50);
    await assert.rejects(
      headroom.checkForSpaceFreeingWork(1000, async () => 51),
      { code: 'disk-full' },
    );
  });
});
