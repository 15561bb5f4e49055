import assert from 'node:assert/strict';
import { type Address, addressToText } from '../../../src/base/address.ts';
import { datagramBytesMax } from '../../../src/base/limits.ts';
import type { Datagrams, DatagramSocket } from '../../../src/io/transport/datagrams.ts';
import { describeCases, type TestRunner, useFixture, type Waiter } from '../../../src/testing/conformance/suite.ts';

/** Two networks that can reach each other, created for each test. */
export interface DatagramsFixture extends Waiter {
  readonly datagrams: Datagrams;
  readonly host: string;
  /** The second network. It MAY be the same as `datagrams`. */
  readonly other: Datagrams;
  readonly otherHost: string;
  stop(): Promise<void>;
}

/** Tests that every implementation of `Datagrams` must pass. Run them without faults: no datagram may be lost. */
export function checkDatagrams(runner: TestRunner, name: string, make: () => Promise<DatagramsFixture>): void {
  describeCases(runner, `${name} as datagrams`, cases, async (check) =>
    useFixture(new TestNetwork(await make()), check),
  );
}

type Case = (network: TestNetwork) => Promise<void>;

const cases: Readonly<Record<string, Case>> = {
  'binds a free port and says which': async (network) => {
    const [left, right] = [await network.bind(), await network.bindOther()];
    assert.ok(left.local.port > 0);
    assert.ok(right.local.port > 0);
    const third = await network.bind();
    assert.notEqual(third.local.port, left.local.port);
  },

  'delivers bytes, and says from where, so that an answer finds back': async (network) => {
    const [left, right] = [await network.bind(), await network.bindOther()];
    const [leftSocket, rightSocket] = [new RecordingSocket(left), new RecordingSocket(right)];
    left.send(network.otherAddressOf(right), Uint8Array.of(1, 2, 3));
    await network.until(() => rightSocket.got.length === 1);
    assert.deepEqual(rightSocket.got, ['1,2,3']);
    assert.equal(rightSocket.from[0], network.addressOf(left));
    right.send(network.addressOf(left), Uint8Array.of(4));
    await network.until(() => leftSocket.got.length === 1);
    assert.deepEqual(leftSocket.got, ['4']);
    assert.equal(leftSocket.from[0], network.otherAddressOf(right));
  },

  'lets the sender reuse its bytes at once': async (network) => {
    const [left, right] = [await network.bind(), await network.bindOther()];
    const recorded = new RecordingSocket(right);
    const bytes = Uint8Array.of(7, 7);
    for (let round = 0; round < 10; round += 1) {
      bytes[1] = round;
      left.send(network.otherAddressOf(right), bytes);
    }
    bytes.fill(255);
    await network.until(() => recorded.got.length === 10);
    assert.deepEqual(
      recorded.got.toSorted(),
      ['0', '1', '2', '3', '4', '5', '6', '7', '8', '9'].map((n) => `7,${n}`),
    );
  },

  'carries the smallest and the largest': async (network) => {
    const [left, right] = [await network.bind(), await network.bindOther()];
    const lengths: number[] = [];
    right.listen((_, bytes) => lengths.push(bytes.length));
    left.send(network.otherAddressOf(right), new Uint8Array(1));
    left.send(network.otherAddressOf(right), new Uint8Array(datagramBytesMax));
    await network.until(() => lengths.length === 2);
    assert.deepEqual(
      lengths.toSorted((a, b) => a - b),
      [1, datagramBytesMax],
    );
    assert.throws(() => left.send(network.otherAddressOf(right), new Uint8Array(datagramBytesMax + 1)), TypeError);
  },

  'refuses a taken port and leaves its owner alone': async (network) => {
    const left = await network.bind();
    await assert.rejects(network.bind(left.local.port), { code: 'address-in-use' });
    const [right, recorded] = [await network.bindOther(), new RecordingSocket(left)];
    right.send(network.addressOf(left), Uint8Array.of(1));
    await network.until(() => recorded.got.length === 1);
  },

  'does not throw for unreachable addresses': async (network) => {
    const [left, right] = [await network.bind(), await network.bindOther()];
    const recorded = new RecordingSocket(right);
    const closedSocket = await network.bindOther();
    await network.settle(closedSocket.close());
    const invalidAddresses = [
      '',
      ':',
      'x',
      'no.such.host.invalid:1',
      '[::1',
      `${network.otherHost}:0`,
      `${network.otherHost}:99999`,
    ];
    for (const to of [network.otherAddressOf(closedSocket), ...invalidAddresses]) left.send(to, Uint8Array.of(1));
    left.send(network.otherAddressOf(right), Uint8Array.of(2));
    await network.until(() => recorded.got.length === 1);
    assert.deepEqual(recorded.got, ['2']);
  },

  'tells only the last listener': async (network) => {
    const [left, right] = [await network.bind(), await network.bindOther()];
    const [first, second] = [new RecordingSocket(right), new RecordingSocket(right)];
    left.send(network.otherAddressOf(right), Uint8Array.of(1));
    await network.until(() => second.got.length === 1);
    assert.deepEqual(first.got, []);
  },

  'delivers nothing after close, which may be called twice, and frees the port': async (network) => {
    const [left, right] = [await network.bind(), await network.bindOther()];
    const recorded = new RecordingSocket(right);
    left.send(network.otherAddressOf(right), Uint8Array.of(1));
    const closed = right.close();
    const again = right.close();
    await network.settle(closed);
    await network.settle(again);
    right.send(network.addressOf(left), Uint8Array.of(9));
    const next = await network.bindOther(right.local.port);
    const nextSocket = new RecordingSocket(next);
    left.send(network.otherAddressOf(next), Uint8Array.of(2));
    await network.until(() => nextSocket.got.includes('2'));
    assert.deepEqual(recorded.got, []);
  },
};

/** Records the datagrams that a socket receives, as comma-separated bytes, and their senders. */
class RecordingSocket {
  readonly got: string[] = [];
  readonly from: string[] = [];

  constructor(socket: DatagramSocket) {
    socket.listen((from, bytes) => {
      this.from.push(from);
      this.got.push(bytes.join(','));
    });
  }
}

/** Wraps the fixture, and tracks the sockets of a test so that `stop` can close them. */
class TestNetwork {
  readonly otherHost: string;
  readonly #fixture: DatagramsFixture;
  readonly #sockets: DatagramSocket[] = [];

  constructor(fixture: DatagramsFixture) {
    this.#fixture = fixture;
    this.otherHost = fixture.otherHost;
  }

  bind(port = 0): Promise<DatagramSocket> {
    return this.#open(this.#fixture.datagrams, { host: this.#fixture.host, port });
  }

  bindOther(port = 0): Promise<DatagramSocket> {
    return this.#open(this.#fixture.other, { host: this.otherHost, port });
  }

  addressOf(socket: DatagramSocket): string {
    return addressToText({ host: this.#fixture.host, port: socket.local.port });
  }

  otherAddressOf(socket: DatagramSocket): string {
    return addressToText({ host: this.otherHost, port: socket.local.port });
  }

  until(condition: () => boolean): Promise<void> {
    return this.#fixture.until(condition);
  }

  settle<T>(promise: Promise<T>): Promise<T> {
    return this.#fixture.settle(promise);
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) await this.settle(socket.close());
    await this.#fixture.stop();
  }

  async #open(datagrams: Datagrams, local: Address): Promise<DatagramSocket> {
    const socket = await this.settle(datagrams.bind(local));
    this.#sockets.push(socket);
    return socket;
  }
}
