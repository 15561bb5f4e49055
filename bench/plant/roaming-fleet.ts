/** The devices of the soak and of the fleet. They change their node in turn, and send a report again until it is acknowledged. */
import { connect, type Socket } from 'node:net';
import { generate, type Packet, parser } from 'mqtt-packet';
import type { Actor, Roles } from '../harness/agent.js';
import { pause, until } from '../harness/clock.js';
import type { Load } from './fleet.js';
import { type Given, toPayload, toTopic } from './reports.js';

/** What the devices have done. */
export interface Progress {
  sent: number;
  resent: number;
  reconnects: number;
  /** Connections that a node has ended or refused. */
  broken: number;
}

/** The devices of one process. */
export interface RoamingSetup {
  readonly ports: readonly number[];
  readonly devices: number;
  /** It has each device whose number leaves `index` when divided by `count`. One process cannot open the sockets of a large fleet. */
  readonly shard?: { readonly index: number; readonly count: number };
  /** Each device subscribes to its commands. */
  readonly subscribes?: boolean;
}

interface Pace {
  readonly rate: number;
  readonly reconnectsPerSecond: number;
}

const retryMs = 500;
const connectsAtOnce = 200;
const pollMs = 50;
/** Several processes share a fleet. Waking each of them every millisecond would take CPU time from the nodes. */
const tickMs = 5;

export const roles: Roles = {
  fleet: async (setup: RoamingSetup): Promise<Actor> => {
    const { devices: count, shard = { index: 0, count: 1 } } = setup;
    const progress: Progress = { sent: 0, resent: 0, reconnects: 0, broken: 0 };
    const devices = new Map<number, Device>();
    const isSettled = (): boolean => {
      for (const device of devices.values()) if (!device.isSettled) return false;
      return true;
    };
    for (let index = shard.index; index < count; index += shard.count) {
      devices.set(index, new Device(index, setup, progress));
      if (devices.size % connectsAtOnce === 0 || index + shard.count >= count) {
        await until('the connections', isSettled, 60_000, pollMs);
      }
    }
    let end = new AbortController();
    const run = async ({ rate, reconnectsPerSecond }: Pace): Promise<void> => {
      end = new AbortController();
      for (const startMs = performance.now(); !end.signal.aborted; await pause(1)) {
        const seconds = (performance.now() - startMs) / 1000;
        for (; progress.sent < seconds * rate; progress.sent += 1) {
          devices.get(progress.sent % count)?.report(progress.sent);
        }
        for (; progress.reconnects < seconds * reconnectsPerSecond; progress.reconnects += 1) {
          devices.get(progress.reconnects % count)?.roam(Math.floor(progress.reconnects / count) + 1);
        }
      }
    };
    const finish = async (): Promise<Progress> => {
      end.abort();
      await until('the acknowledgements', isSettled, shard.count > 1 ? 300_000 : 90_000, pollMs);
      return progress;
    };
    /** Makes no more reports, and does not wait for those that are open. */
    const giveUp = (): Given => {
      end.abort();
      return {
        count: progress.sent,
        broken: progress.broken,
        open: [...devices.values()].flatMap((device) => device.openNumbers),
      };
    };
    /** Resolves with the wait for each acknowledgement. */
    const report = async ({ rate, seconds, firstHot = 0 }: Load): Promise<number[]> => {
      const [first, waitsMs] = [progress.sent, new Array<number>()];
      for (const device of devices.values()) Object.assign(device, { firstHot, waitsMs });
      for (const startMs = performance.now(); progress.sent < first + Math.round(rate * seconds); await pause(tickMs)) {
        const due = first + Math.round(rate * Math.min(seconds, (performance.now() - startMs) / 1000));
        for (; progress.sent < due; progress.sent += 1) devices.get(progress.sent % count)?.report(progress.sent);
      }
      await finish();
      return waitsMs;
    };
    return {
      verbs: { start: (pace: Pace) => void run(pace), finish, giveUp, report, sent: () => progress.sent },
      countsNoBytes: true,
      stop: () => undefined,
    };
  },
};

/** Linux gives one address 28,000 connections to a port, and from half of that on it searches through 14,000 used ports for each further one. */
function toOwnAddress(index: number): { readonly localAddress: string } {
  return { localAddress: `127.${1 + (index >> 16)}.${(index >> 8) & 255}.${index & 255}` };
}

class Device {
  /** See `toPayload`. */
  firstHot = 0;
  waitsMs: number[] | undefined;
  readonly #index: number;
  readonly #setup: RoamingSetup;
  readonly #progress: Progress;
  /** The reports without an acknowledgement, by their packet id. */
  readonly #open = new Map<number, { readonly n: number; readonly madeMs: number }>();
  #lastId = 0;
  #socket: Socket | undefined;
  #isConnected = false;

  constructor(index: number, setup: RoamingSetup, progress: Progress) {
    this.#index = index;
    this.#setup = setup;
    this.#progress = progress;
    this.roam(0);
  }

  get isSettled(): boolean {
    return this.#isConnected && this.#open.size === 0;
  }

  get openNumbers(): readonly number[] {
    return Array.from(this.#open.values(), ({ n }) => n);
  }

  report(n: number): void {
    this.#lastId = (this.#lastId % 0xffff) + 1;
    this.#open.set(this.#lastId, { n, madeMs: performance.now() });
    if (this.#isConnected) this.#send(this.#lastId, n);
  }

  /** Drops the connection without a DISCONNECT, and connects to the node that is `step` places after its first one. */
  roam(step: number): void {
    this.#socket?.destroy();
    this.#isConnected = false;
    const { ports, shard } = this.#setup;
    const port = ports[(this.#index + step) % ports.length] ?? 0;
    const socket = connect({ host: '127.0.0.1', port, noDelay: true, ...(shard && toOwnAddress(this.#index)) });
    this.#socket = socket;
    const packets = parser().on('packet', (packet: Packet) => this.#take(packet));
    socket.on('data', (bytes: Buffer) => packets.parse(bytes));
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      if (socket !== this.#socket) return;
      this.#isConnected = false;
      this.#progress.broken += 1;
      // The devices of a dead node spread over all others, as behind a load balancer.
      const next = step + 1 + Math.floor(Math.random() * (ports.length - 1));
      setTimeout(() => socket === this.#socket && this.roam(next), retryMs * (1 + Math.random()));
    });
    socket.write(generate({ cmd: 'connect', clientId: `b${this.#index}`, keepalive: 0 }));
  }

  #take(packet: Packet): void {
    if (packet.cmd === 'puback') this.#settle(packet.messageId ?? 0);
    if (packet.cmd !== 'connack' || packet.returnCode !== 0) return;
    this.#isConnected = true;
    this.#progress.resent += this.#open.size;
    if (this.#setup.subscribes === true) {
      const subscriptions = [{ topic: `boiler/b${this.#index}/command/#`, qos: 1 as const }];
      this.#socket?.write(generate({ cmd: 'subscribe', messageId: 0xffff, subscriptions }));
    }
    for (const [id, { n }] of this.#open) this.#send(id, n);
  }

  #settle(id: number): void {
    const report = this.#open.get(id);
    if (report !== undefined) this.waitsMs?.push(performance.now() - report.madeMs);
    this.#open.delete(id);
  }

  #send(messageId: number, n: number): void {
    const [topic, payload] = [toTopic(this.#index), toPayload(n, this.#index, this.firstHot)];
    this.#socket?.write(generate({ cmd: 'publish', topic, payload, messageId, qos: 1, dup: false, retain: false }));
  }
}
