import assert from 'node:assert/strict';
import type { Address } from '../../../src/base/address.ts';
import { must } from '../../../src/base/assert.ts';
import type {
  Connection,
  ConnectionEnd,
  ConnectionHandlers,
  Connections,
  ConnectionServer,
} from '../../../src/io/transport/connections.ts';
import { describeCases, type TestRunner, useFixture, type Waiter } from '../../../src/testing/conformance/suite.ts';
import { sameBytes } from '../../../src/base/bytes.ts';

/** Two networks that can reach each other, created for each test. */
export interface ConnectionsFixture extends Waiter {
  /** The side that dials. */
  readonly connections: Connections;
  /** The side that listens. It MAY be the same as `connections`. */
  readonly other: Connections;
  /** Address where `other` may listen: port 0, or a new socket path. */
  readonly otherLocal: Address;
  /** Address where nothing listens. */
  readonly nobody: Address;
  /** False if the peer cannot distinguish a destroyed connection from an ended one, as with Unix sockets. */
  readonly tellsResets: boolean;
  /**
   * A number of bytes that exceeds the operating system buffers of both sides, so that writing them to a paused reader
   * causes backpressure.
   */
  readonly floodBytes: number;
  stop(): Promise<void>;
}

/**
 * Tests that every implementation of `Connections` must pass. The linger time is how long a graceful end waits for the
 * other side before the connection is destroyed. `make` receives a short one for the one test that waits for it. The
 * other tests need a long one, because on a busy machine a short one would truncate their data.
 */
export function checkConnections(
  runner: TestRunner,
  name: string,
  make: (lingerMs?: number) => Promise<ConnectionsFixture>,
): void {
  describeCases(runner, `${name} as connections`, cases, async (check, title) =>
    useFixture(new TestNetwork(await make(title === lingerTestTitle ? 300 : undefined)), check),
  );
}

const lingerTestTitle = 'gives up an end that the other side never takes';

type Case = (network: TestNetwork) => Promise<void>;

const cases: Readonly<Record<string, Case>> = {
  'carries bytes both ways': async (network) => {
    const { left, right } = await network.pair();
    left.connection.write(Uint8Array.of(1, 2, 3));
    await network.until(() => right.length === 3);
    right.connection.write(Uint8Array.of(4, 5));
    await network.until(() => left.length === 2);
    assert.deepEqual([...right.bytes()], [1, 2, 3]);
    assert.deepEqual([...left.bytes()], [4, 5]);
    assert.notEqual(left.connection.remote, '');
    assert.notEqual(right.connection.remote, '');
  },

  'keeps the order of many writes of all sizes': async (network) => {
    const { left, right } = await network.pair();
    const sent = pseudoRandomBytes(1_500_000);
    for (let start = 0, size = 1; start < sent.length; size = ((size * 7) % 40_009) + 1) {
      left.connection.write(sent.subarray(start, start + size));
      start += size;
    }
    left.connection.write(new Uint8Array(0));
    await network.until(() => right.length === sent.length);
    assert.ok(sameBytes(right.bytes(), sent));
  },

  'keeps bytes that came before the first listener': async (network) => {
    const { dialed, accepted } = await network.rawPair();
    const left = new RecordingEnd(dialed);
    left.connection.write(pseudoRandomBytes(1000));
    // Receiving a byte from the other side proves that time has passed.
    accepted.write(Uint8Array.of(1));
    await network.until(() => left.length === 1);
    const right = new RecordingEnd(accepted);
    assert.equal(right.length, 0, 'nothing is delivered inside listen');
    await network.until(() => right.length === 1000);
    assert.ok(sameBytes(right.bytes(), pseudoRandomBytes(1000)));
  },

  'reports refused if nothing listens': async (network) => {
    await assert.rejects(network.dial(network.fixture.nobody), { code: 'unavailable', details: 'refused' });
  },

  'refuses a taken address and leaves its owner alone': async (network) => {
    const server = await network.listen();
    await assert.rejects(network.listen(server.local), { code: 'address-in-use' });
    const connection = await network.dial(server.local);
    await network.until(() => network.accepted.length === 1);
    connection.destroy();
  },

  'holds a sender back while the receiver is paused, and tells when all is taken': async (network) => {
    const { left, right } = await network.pair();
    right.connection.pause();
    const flood = pseudoRandomBytes(network.fixture.floodBytes);
    for (let start = 0; start < flood.length; start += 65_536) {
      left.connection.write(flood.subarray(start, start + 65_536));
    }
    assert.ok(left.connection.bufferedBytes > 0);
    await network.untilStable(() => left.connection.bufferedBytes);
    assert.ok(left.connection.bufferedBytes > 0, 'a stalled receiver shows in bufferedBytes');
    assert.equal(left.drains, 0);
    assert.equal(right.length, 0, 'nothing is delivered while paused');
    right.connection.resume();
    await network.until(() => right.length === flood.length);
    await network.until(() => left.drains === 1);
    assert.equal(left.connection.bufferedBytes, 0);
    assert.ok(sameBytes(right.bytes(), flood));
  },

  'can be paused inside a delivery': async (network) => {
    const { left, right } = await network.pair();
    right.onBytes = () => right.connection.pause();
    const sent = pseudoRandomBytes(600_000);
    left.connection.write(sent);
    await network.until(() => right.length > 0);
    const first = right.length;
    await network.untilStable(() => right.length);
    assert.equal(right.length, first);
    right.onBytes = undefined;
    right.connection.resume();
    await network.until(() => right.length === sent.length);
    assert.ok(sameBytes(right.bytes(), sent));
  },

  'ends gracefully: everything sent arrives, then both sides are told once': async (network) => {
    const { left, right } = await network.pair();
    const sent = pseudoRandomBytes(700_000);
    left.connection.write(sent);
    left.connection.end();
    left.connection.end();
    left.connection.write(Uint8Array.of(9));
    await network.until(() => left.closeReasons.length > 0 && right.closeReasons.length > 0);
    assert.ok(sameBytes(right.bytes(), sent));
    await network.untilStable(() => left.closeReasons.length + right.closeReasons.length);
    assert.deepEqual([left.closeReasons, right.closeReasons], [['ended'], ['ended']]);
    right.connection.write(Uint8Array.of(9));
    right.connection.end();
    right.connection.destroy();
    await network.untilStable(() => left.length);
    assert.equal(left.length, 0);
    assert.deepEqual([left.closeReasons, right.closeReasons], [['ended'], ['ended']]);
  },

  'does not cut off what the other side had written before the end came': async (network) => {
    const { left, right } = await network.pair();
    const sent = pseudoRandomBytes(700_000);
    right.connection.write(sent);
    left.connection.end();
    await network.until(() => left.closeReasons.length > 0 && right.closeReasons.length > 0);
    assert.ok(sameBytes(left.bytes(), sent));
    assert.deepEqual([left.closeReasons, right.closeReasons], [['ended'], ['ended']]);
  },

  'ends when both sides end at once': async (network) => {
    const { left, right } = await network.pair();
    left.connection.end();
    right.connection.end();
    await network.until(() => left.closeReasons.length > 0 && right.closeReasons.length > 0);
    assert.deepEqual([left.closeReasons, right.closeReasons], [['ended'], ['ended']]);
  },

  'tells an end that comes while paused': async (network) => {
    const { left, right } = await network.pair();
    right.connection.pause();
    left.connection.end();
    await network.until(() => left.closeReasons.length > 0 && right.closeReasons.length > 0);
    assert.deepEqual(right.closeReasons, ['ended']);
  },

  'delivers what came before an end after a pause': async (network) => {
    const { left, right } = await network.pair();
    right.connection.pause();
    left.connection.write(pseudoRandomBytes(10_000));
    left.connection.end();
    await network.untilStable(() => right.length);
    assert.deepEqual([right.length, right.closeReasons], [0, []]);
    right.connection.resume();
    await network.until(() => right.closeReasons.length > 0);
    assert.deepEqual([right.length, right.closeReasons], [10_000, ['ended']]);
  },

  [lingerTestTitle]: async (network) => {
    const { left, right } = await network.pair();
    right.connection.pause();
    left.connection.write(new Uint8Array(network.fixture.floodBytes));
    left.connection.end();
    await network.until(() => left.closeReasons.length > 0);
    assert.deepEqual(left.closeReasons, ['destroyed']);
    right.connection.destroy();
  },

  'destroys at once, and resets the other side': async (network) => {
    const { left, right } = await network.pair();
    left.connection.write(Uint8Array.of(1));
    await network.until(() => right.length === 1);
    left.connection.destroy();
    left.connection.destroy();
    left.connection.write(Uint8Array.of(2));
    assert.equal(left.closeReasons.length, 0, 'nothing is told inside destroy');
    await network.until(() => left.closeReasons.length > 0 && right.closeReasons.length > 0);
    await network.untilStable(() => left.closeReasons.length + right.closeReasons.length);
    assert.deepEqual(left.closeReasons, ['destroyed']);
    assert.deepEqual(right.closeReasons, [network.fixture.tellsResets ? 'reset' : 'ended']);
    assert.equal(right.length, 1);
  },

  'tells a reset that comes while paused': async (network) => {
    const { left, right } = await network.pair();
    right.connection.pause();
    left.connection.destroy();
    await network.until(() => right.closeReasons.length > 0);
    assert.equal(right.closeReasons.length, 1);
  },

  'delivers nothing after destroy, not even from inside a delivery': async (network) => {
    const { left, right } = await network.pair();
    right.onBytes = () => right.connection.destroy();
    left.connection.write(new Uint8Array(500_000));
    await network.until(() => right.closeReasons.length > 0 && left.closeReasons.length > 0);
    assert.equal(right.deliveries, 1);
    assert.deepEqual(right.closeReasons, ['destroyed']);
  },

  'stops accepting on close, and lets accepted connections live': async (network) => {
    const { left, right, server } = await network.pair();
    await network.settle(server.close());
    await network.settle(server.close());
    await assert.rejects(network.dial(server.local), { code: 'unavailable', details: 'refused' });
    left.connection.write(Uint8Array.of(1));
    await network.until(() => right.length === 1);
    const next = await network.listen(server.local);
    assert.deepEqual(next.local, server.local);
  },

  'keeps many connections apart': async (network) => {
    const server = await network.listen();
    const dialed: Connection[] = [];
    for (let index = 0; index < 20; index += 1) dialed.push(await network.dial(server.local));
    await network.until(() => network.accepted.length === 20);
    const recorded = network.accepted.map((connection) => new RecordingEnd(connection));
    dialed.forEach((connection, index) => connection.write(new Uint8Array(3).fill(index)));
    await network.until(() => recorded.every((one) => one.length === 3));
    const received = recorded.map((one) => one.bytes().join(',')).toSorted();
    assert.deepEqual(received, Array.from({ length: 20 }, (_, index) => `${index},${index},${index}`).toSorted());
  },
};

/** One end of a connection, which records everything that it receives. */
class RecordingEnd {
  readonly connection: Connection;
  readonly closeReasons: ConnectionEnd[] = [];
  readonly #chunks: Uint8Array[] = [];
  drains = 0;
  deliveries = 0;
  length = 0;
  onBytes: (() => void) | undefined;

  constructor(connection: Connection) {
    this.connection = connection;
    const handlers: ConnectionHandlers = {
      onBytes: (bytes) => this.#record(bytes),
      onDrain: () => {
        this.drains += 1;
      },
      onClosed: (reason) => this.closeReasons.push(reason),
    };
    connection.listen(handlers);
  }

  /** All bytes received so far. */
  bytes(): Uint8Array {
    const all = new Uint8Array(this.length);
    let at = 0;
    for (const chunk of this.#chunks) {
      all.set(chunk, at);
      at += chunk.length;
    }
    return all;
  }

  #record(bytes: Uint8Array): void {
    assert.equal(this.closeReasons.length, 0, 'bytes after the end');
    this.#chunks.push(bytes.slice());
    this.length += bytes.length;
    this.deliveries += 1;
    this.onBytes?.();
  }
}

interface Pair {
  readonly left: RecordingEnd;
  readonly right: RecordingEnd;
  readonly server: ConnectionServer;
}

/** Wraps the fixture, and tracks the connections and servers of a test so that `stop` can close them. */
class TestNetwork {
  readonly fixture: ConnectionsFixture;
  readonly accepted: Connection[] = [];
  readonly #dialed: Connection[] = [];
  readonly #servers: ConnectionServer[] = [];

  constructor(fixture: ConnectionsFixture) {
    this.fixture = fixture;
  }

  async listen(local: Address = this.fixture.otherLocal): Promise<ConnectionServer> {
    const listening = this.fixture.other.listen(local, (connection) => this.accepted.push(connection));
    const server = await this.fixture.settle(listening);
    this.#servers.push(server);
    return server;
  }

  async dial(to: Address): Promise<Connection> {
    const connection = await this.fixture.settle(this.fixture.connections.dial(to, { timeoutMs: 5000 }));
    this.#dialed.push(connection);
    return connection;
  }

  /** Creates a connection without listeners. */
  async rawPair(): Promise<{ dialed: Connection; accepted: Connection; server: ConnectionServer }> {
    const server = await this.listen();
    const dialed = await this.dial(server.local);
    await this.until(() => this.accepted.length === 1);
    return { dialed, accepted: must(this.accepted[0], 'an accepted connection'), server };
  }

  async pair(): Promise<Pair> {
    const { dialed, accepted, server } = await this.rawPair();
    return { left: new RecordingEnd(dialed), right: new RecordingEnd(accepted), server };
  }

  until(condition: () => boolean): Promise<void> {
    return this.fixture.until(condition);
  }

  settle<T>(promise: Promise<T>): Promise<T> {
    return this.fixture.settle(promise);
  }

  /** Lets time pass until the value no longer changes. */
  async untilStable(read: () => number): Promise<void> {
    for (let before = Number.NaN; before !== read();) {
      before = read();
      await this.fixture.rest();
    }
  }

  async stop(): Promise<void> {
    for (const connection of [...this.#dialed, ...this.accepted]) connection.destroy();
    for (const server of this.#servers) await this.settle(server.close());
    await this.fixture.stop();
  }
}

/**
 * Returns pseudo-random bytes, so that swapped, missing or repeated data is detected. Compare them with `sameBytes`,
 * because `deepEqual` takes seconds to print the difference of a megabyte.
 */
function pseudoRandomBytes(length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let index = 0, state = 1; index < length; index += 1) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    bytes[index] = state >>> 16;
  }
  return bytes;
}
