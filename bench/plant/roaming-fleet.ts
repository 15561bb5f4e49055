/** The devices of the soak. They change their node in turn, and send a report again until it is acknowledged. */
import { connect, type Socket } from 'node:net';
import { generate, type Packet, parser } from 'mqtt-packet';
import type { Actor, Roles } from '../harness/agent.js';
import { pause, until } from '../harness/clock.js';
import type { Load } from './fleet.js';
import { toPayload, toTopic } from './reports.js';

/** What the devices have done. */
export interface Progress {
  sent: number;
  resent: number;
  reconnects: number;
  /** Connections that a node has ended or refused. */
  broken: number;
}

interface Pace {
  readonly rate: number;
  readonly reconnectsPerSecond: number;
}

const retryMs = 500;
const connectsAtOnce = 200;

export const roles: Roles = {
  fleet: async ({ ports, devices: count }: { ports: readonly number[]; devices: number }): Promise<Actor> => {
    const progress: Progress = { sent: 0, resent: 0, reconnects: 0, broken: 0 };
    const devices: Device[] = [];
    while (devices.length < count) {
      devices.push(new Device(devices.length, ports, progress));
      if (devices.length % connectsAtOnce === 0 || devices.length === count) {
        await until('the connections', () => devices.every(({ isSettled }) => isSettled), 30_000);
      }
    }
    const end = new AbortController();
    const run = async ({ rate, reconnectsPerSecond }: Pace): Promise<void> => {
      for (const startMs = performance.now(); !end.signal.aborted; await pause(1)) {
        const seconds = (performance.now() - startMs) / 1000;
        for (; progress.sent < seconds * rate; progress.sent += 1) {
          devices[progress.sent % count]?.report(progress.sent);
        }
        for (; progress.reconnects < seconds * reconnectsPerSecond; progress.reconnects += 1) {
          devices[progress.reconnects % count]?.roam(Math.floor(progress.reconnects / count) + 1);
        }
      }
    };
    const finish = async (): Promise<Progress> => {
      end.abort();
      await until('the acknowledgements', () => devices.every(({ isSettled }) => isSettled), 90_000);
      return progress;
    };
    // For the check after the end.
    const report = async ({ rate, seconds, firstHot = 0 }: Load): Promise<void> => {
      const first = progress.sent;
      for (const device of devices) device.firstHot = firstHot;
      for (const startMs = performance.now(); progress.sent < first + rate * seconds; await pause(1)) {
        const due = first + rate * Math.min(seconds, (performance.now() - startMs) / 1000);
        for (; progress.sent < due; progress.sent += 1) devices[progress.sent % count]?.report(progress.sent);
      }
      await finish();
    };
    return {
      verbs: { start: (pace: Pace) => void run(pace), finish, report, sent: () => progress.sent },
      countsNoBytes: true,
      stop: () => undefined,
    };
  },
};

class Device {
  /** See `toPayload`. */
  firstHot = 0;
  readonly #index: number;
  readonly #ports: readonly number[];
  readonly #progress: Progress;
  /** The numbers of the reports without an acknowledgement, by their packet id. */
  readonly #open = new Map<number, number>();
  #lastId = 0;
  #socket: Socket | undefined;
  #isConnected = false;

  constructor(index: number, ports: readonly number[], progress: Progress) {
    this.#index = index;
    this.#ports = ports;
    this.#progress = progress;
    this.roam(0);
  }

  get isSettled(): boolean {
    return this.#isConnected && this.#open.size === 0;
  }

  report(n: number): void {
    this.#lastId = (this.#lastId % 0xffff) + 1;
    this.#open.set(this.#lastId, n);
    if (this.#isConnected) this.#send(this.#lastId, n);
  }

  /** Drops the connection without a DISCONNECT, and connects to the node that is `step` places after its first one. */
  roam(step: number): void {
    this.#socket?.destroy();
    this.#isConnected = false;
    const port = this.#ports[(this.#index + step) % this.#ports.length] ?? 0;
    const socket = connect({ host: '127.0.0.1', port, noDelay: true });
    this.#socket = socket;
    const packets = parser().on('packet', (packet: Packet) => this.#take(packet));
    socket.on('data', (bytes: Buffer) => packets.parse(bytes));
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      if (socket !== this.#socket) return;
      this.#isConnected = false;
      this.#progress.broken += 1;
      setTimeout(() => socket === this.#socket && this.roam(step + 1), retryMs * (1 + Math.random()));
    });
    socket.write(generate({ cmd: 'connect', clientId: `b${this.#index}`, keepalive: 0 }));
  }

  #take(packet: Packet): void {
    if (packet.cmd === 'puback') this.#open.delete(packet.messageId ?? 0);
    if (packet.cmd !== 'connack' || packet.returnCode !== 0) return;
    this.#isConnected = true;
    this.#progress.resent += this.#open.size;
    for (const [id, n] of this.#open) this.#send(id, n);
  }

  #send(messageId: number, n: number): void {
    const [topic, payload] = [toTopic(this.#index), toPayload(n, this.#index, this.firstHot)];
    this.#socket?.write(generate({ cmd: 'publish', topic, payload, messageId, qos: 1, dup: false, retain: false }));
  }
}
