import assert from 'node:assert/strict';
import type { Random } from '../../src/base/random.ts';
import type { Connection, ConnectionEnd } from '../../src/io/transport/connections.ts';
import { SimNetwork } from '../../src/testing/sim-network.ts';
import { Simulator } from '../../src/testing/simulator.ts';

describe('connections under random faults', () => {
  it('deliver an exact prefix of the sent data, all of it after a graceful close, and end only once @slow', async () => {
    const seen = new Map<string, number>();
    for (let seed = 1; seed <= 40; seed += 1) {
      try {
        await runOne(seed, seen);
      } catch (cause) {
        throw new Error(`sim seed ${seed}`, { cause });
      }
    }
    // A swarm that never met one of these has proved nothing about it.
    for (const end of ['ended', 'reset', 'destroyed', 'failed']) assert.ok((seen.get(end) ?? 0) > 0, `no ${end}`);
  }).timeout(120_000);

  it('are deterministic for a given seed', async () => {
    assert.equal(await runOne(7, new Map()), await runOne(7, new Map()));
  });
});

async function runOne(seed: number, seen: Map<string, number>): Promise<number> {
  const simulator = new Simulator({ seed });
  const draw = simulator.random.fork('script');
  const network = new SimNetwork(simulator, { eventCostMs: draw.below(3) / 50 });
  network.faults.setEverywhere({
    lossPercent: draw.below(3) * 10,
    delayMaxMs: 1 + draw.below(50),
    chunkBytesMax: draw.below(2) * (1 + draw.below(3000)),
  });
  let right: Side | undefined;
  const server = await network.machine('b').connections.listen({ host: 'b', port: 0 }, (connection) => {
    right = new Side(connection, draw.fork('right'));
  });
  const dialing = network.machine('a').connections.dial(server.local, { timeoutMs: 60_000 });
  const left = new Side(await simulator.settle(dialing, 100_000), draw.fork('left'));
  await simulator.runUntil(() => right !== undefined, 10_000);
  assert.ok(right !== undefined);
  left.peer = right;
  right.peer = left;

  for (let step = 0; step < 60; step += 1) {
    const action = draw.below(40);
    if (action === 0) network.faults.partition(['a'], ['b']);
    else if (action === 1) network.faults.heal();
    else if (action === 2) network.machine('b').loop.stall(draw.below(500), 'io');
    else if (action === 3) network.machine('a').loop.blockIo(draw.below(500));
    else (draw.below(2) === 0 ? left : right).act(step);
    await simulator.runAsync(draw.below(100));
  }
  if (draw.below(8) > 0) network.faults.heal();
  for (const side of [left, right]) side.connection.resume();
  left.connection.end();
  await simulator.runAsync(4_000_000);
  for (const side of [left, right]) {
    side.check();
    for (const end of side.ends) seen.set(end, (seen.get(end) ?? 0) + 1);
  }
  assert.equal(left.ends.length, 1, 'an ended connection ends within a bounded time');
  return simulator.fingerprint;
}

/** One end of a connection: writes a known sequence, checks that it hears a beginning of the other's. */
class Side {
  readonly connection: Connection;
  readonly ends: ConnectionEnd[] = [];
  readonly #draw: Random;
  peer: Side | undefined;
  sent = 0;
  heard = 0;
  #mayWrite = true;

  constructor(connection: Connection, draw: Random) {
    this.connection = connection;
    this.#draw = draw;
    connection.listen({
      onBytes: (bytes) => {
        assert.equal(this.ends.length, 0, 'bytes after the end');
        for (const byte of bytes) {
          // An assertion for each of millions of bytes would take most of the time.
          if (byte !== byteAt(this.heard)) assert.fail(`another byte at ${this.heard}`);
          this.heard += 1;
        }
        if (this.#draw.below(20) === 0) connection.pause();
      },
      onDrain: () => {
        assert.equal(this.ends.length, 0, 'drain after the end');
        assert.equal(connection.bufferedBytes, 0);
      },
      onClosed: (reason) => {
        this.ends.push(reason);
        this.#mayWrite = false;
      },
    });
  }

  act(step: number): void {
    const action = this.#draw.below(30);
    if (action < 16) this.#write();
    else if (action < 20) this.connection.pause();
    else if (action < 27) this.connection.resume();
    else if (step > 40 && action === 27) this.#end();
    else if (step > 50 && action === 28) {
      this.#mayWrite = false;
      this.connection.destroy();
    }
  }

  check(): void {
    assert.ok(this.ends.length <= 1, 'one end');
    if (this.ends[0] === 'ended' && this.peer?.ends[0] === 'ended') assert.equal(this.heard, this.peer.sent);
    else assert.ok(this.heard <= (this.peer?.sent ?? 0));
  }

  #write(): void {
    const bytes = Uint8Array.from({ length: this.#draw.below(8000) }, (_, index) => byteAt(this.sent + index));
    if (!this.#mayWrite) return;
    const before = this.connection.bufferedBytes;
    this.connection.write(bytes);
    // After the other side has closed, writes do nothing. The close is reported a little later.
    if (this.connection.bufferedBytes > before) this.sent += bytes.length;
  }

  #end(): void {
    this.#mayWrite = false;
    this.connection.end();
  }
}

function byteAt(place: number): number {
  return (Math.imul(place, 2_654_435_761) >>> 13) & 0xff;
}
