import assert from 'node:assert/strict';
import { Room } from '../../../../src/features/history/embedded/room.js';
import { Simulator } from '../../../../src/testing/simulator.js';

function createRoom(disk: { spareBytes: number }): Room {
  const readRooms = async () => [{ node: 'a', untilShortBytes: disk.spareBytes, untilFullBytes: disk.spareBytes + 50 }];
  return new Room({ clock: new Simulator({ seed: 1 }), readRooms }, async () => false);
}

describe('the room of a leader', () => {
  it('is given to jobs in turn if it is too small for both', async () => {
    const room = createRoom({ spareBytes: 100 });
    const [first, small] = [await room.claim(60), await room.claim(30)];
    const order: string[] = [];
    const second = room.claim(60).then(() => order.push('second begins'));
    await new Promise(setImmediate);
    order.push('first ends');
    for (const claim of [first, small]) claim.release();
    await second;
    assert.deepEqual(order, ['first ends', 'second begins']);
  });

  it('ends a job before the reserve if others take its room', async () => {
    const disk = { spareBytes: 800 };
    const claim = await createRoom(disk).claim(500);
    await claim.take(200);
    disk.spareBytes = 199;
    await assert.rejects(claim.take(200), { code: 'disk-full' });
  });

  it('lets only work that frees room use the reserve', async () => {
    const room = createRoom({ spareBytes: 0 });
    await assert.rejects(room.claim(1), { code: 'disk-full' });
    await room.checkFreeing(1000, async () => 50);
    await assert.rejects(
      room.checkFreeing(1000, async () => 51),
      { code: 'disk-full' },
    );
  });
});
