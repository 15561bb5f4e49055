/** A device with MQTT 3.1.1. It changes its server when a connection ends, and sends a report again until it is acknowledged. */
import { connect, type Socket } from 'node:net';
import { connect as connectTls, type SecureContext } from 'node:tls';
import { generate, type IConnackPacket, type Packet, parser } from 'mqtt-packet';
import { toPayload, toTopic } from './reports.ts';

/** Why a connection has ended. A server has `refused` it before its CONNACK or with a negative answer, and has `dropped` it otherwise. */
export type Ending = 'unreachable' | 'refused' | 'dropped' | 'connectTimeouts' | 'ackTimeouts';

/** What all devices of a fleet share. */
export interface DeviceSetup {
  readonly ports: readonly number[];
  readonly hasOwnAddress: boolean;
  /** It subscribes to its commands after each login. */
  readonly subscribes: boolean;
  /** The range of its pause before the next attempt. */
  readonly retryMs: readonly [number, number];
  /** It has a password and a persistent session, and reports only after its SUBACK, so it needs `subscribes`. */
  readonly isPersistent?: boolean;
  /** Without them it waits as long as the connection lasts. */
  readonly timeouts?: { readonly connectMs: number; readonly ackMs: number };
  readonly tls?: SecureContext | undefined;
  /** Called before it sends its open reports. */
  readonly onReady: (device: RoamingDevice) => void;
  readonly onClosed: (device: RoamingDevice, ending: Ending) => void;
}

/** The login of a persistent device. */
export function toLogin(index: number): { readonly username: string; readonly password: string } {
  return { username: `boiler/b${index}`, password: `pw-of-b${index}` };
}

/** Linux gives one address 28,000 connections to a port, and from half of that on it searches through 14,000 used ports for each further one. */
function toOwnAddress(index: number): { readonly localAddress: string } {
  return { localAddress: `127.${1 + (index >> 16)}.${(index >> 8) & 255}.${index & 255}` };
}

/**
 * A TLS hello takes over a millisecond, and real devices have a processor each. Thousands in one turn would stall this process until all of its
 * devices time out, whatever the server does.
 */
const hellosPerTurn = 32;
const waitingHellos = new Map<RoamingDevice, () => void>();
let helloTurn: NodeJS.Immediate | undefined;

function sendHellos(): void {
  let count = 0;
  for (const [device, begin] of waitingHellos) {
    if ((count += 1) > hellosPerTurn) break;
    waitingHellos.delete(device);
    begin();
  }
  helloTurn = waitingHellos.size === 0 ? undefined : setImmediate(sendHellos);
}

/** It connects at the first call of `roam`. Its times are those of `performance.now`. */
export class RoamingDevice {
  /** See `toPayload`. */
  firstHot = 0;
  waitsMs: number[] | undefined;
  /** The index of the server of its latest attempt, and when that began. */
  attempt = { server: 0, startMs: 0 };
  /** Since when it has been trying to connect. */
  awaySinceMs: number | undefined;
  /** How often a server did not know its session, although its subscription had been acknowledged. */
  lostSessions = 0;
  readonly #index: number;
  readonly #setup: DeviceSetup;
  /** The reports without an acknowledgement, by their packet id. */
  readonly #open = new Map<number, { readonly n: number; readonly madeMs: number }>();
  #lastId = 0;
  #socket: Socket | undefined;
  /** The timeout of the awaited answer, or the pause before the next attempt. */
  #timer: NodeJS.Timeout | undefined;
  /** What it means if the connection closes now. */
  #ending: Ending = 'unreachable';
  #isReady = false;
  #hasSession = false;

  constructor(index: number, setup: DeviceSetup) {
    this.#index = index;
    this.#setup = setup;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  get isSettled(): boolean {
    return this.#isReady && this.#open.size === 0;
  }

  get openNumbers(): readonly number[] {
    return Array.from(this.#open.values(), ({ n }) => n);
  }

  /** When its oldest report without an acknowledgement was made. */
  get openSinceMs(): number | undefined {
    return this.#open.values().next().value?.madeMs;
  }

  report(n: number): void {
    this.#lastId = (this.#lastId % 0xffff) + 1;
    this.#open.set(this.#lastId, { n, madeMs: performance.now() });
    if (this.#isReady) this.#send(this.#lastId, n);
  }

  /** Drops the connection without a DISCONNECT. */
  stop(): void {
    waitingHellos.delete(this);
    clearTimeout(this.#timer);
    this.#socket?.destroy();
    this.#socket = undefined;
    this.#isReady = false;
  }

  /** Drops the connection, and connects to the server that is `step` places after its first one. */
  roam(step: number): void {
    this.stop();
    this.awaySinceMs ??= performance.now();
    if (this.#setup.tls === undefined) {
      this.#begin(step);
      return;
    }
    waitingHellos.set(this, () => this.#begin(step));
    helloTurn ??= setImmediate(sendHellos);
  }

  #begin(step: number): void {
    this.attempt = { server: (this.#index + step) % this.#setup.ports.length, startMs: performance.now() };
    this.#ending = 'unreachable';
    const socket = this.#connect();
    this.#socket = socket;
    const packets = parser().on('packet', (packet: Packet) => this.#take(packet));
    socket.on('connect', () => (this.#ending = 'refused'));
    socket.on('data', (bytes: Buffer) => packets.parse(bytes));
    socket.on('error', () => socket.destroy());
    socket.on('close', () => socket === this.#socket && this.#retry(step));
    const { username, password } = toLogin(this.#index);
    const session = this.#setup.isPersistent === true && {
      username,
      password: Buffer.from(password),
      clean: false,
      keepalive: 300,
    };
    socket.write(generate({ cmd: 'connect', clientId: `b${this.#index}`, keepalive: 0, ...session }));
    this.#expect('connectTimeouts', this.#setup.timeouts?.connectMs);
  }

  #connect(): Socket {
    const { ports, hasOwnAddress, tls } = this.#setup;
    const target = {
      host: '127.0.0.1',
      port: ports[this.attempt.server] ?? 0,
      ...(hasOwnAddress && toOwnAddress(this.#index)),
    };
    return (tls === undefined ? connect(target) : connectTls({ ...target, secureContext: tls })).setNoDelay();
  }

  #retry(step: number): void {
    const { ports, retryMs, onClosed } = this.#setup;
    this.stop();
    this.awaySinceMs ??= performance.now();
    // The devices of a dead node spread over all others, as behind a load balancer.
    const next = step + 1 + Math.floor(Math.random() * (ports.length - 1));
    this.#timer = setTimeout(() => this.roam(next), retryMs[0] + Math.random() * (retryMs[1] - retryMs[0]));
    onClosed(this, this.#ending);
  }

  #expect(ending: Ending, timeoutMs: number | undefined): void {
    clearTimeout(this.#timer);
    if (timeoutMs !== undefined) this.#timer = setTimeout(() => this.#close(ending), timeoutMs);
  }

  #close(ending: Ending): void {
    this.#ending = ending;
    this.#socket?.destroy();
  }

  #take(packet: Packet): void {
    if (packet.cmd === 'puback') this.#settle(packet.messageId ?? 0);
    if (packet.cmd === 'connack') this.#onConnack(packet);
    if (packet.cmd !== 'suback' || this.#setup.isPersistent !== true) return;
    if (packet.granted[0] !== 1) {
      this.#close('refused');
      return;
    }
    this.#hasSession = true;
    this.#resume();
  }

  #onConnack({ returnCode, sessionPresent }: IConnackPacket): void {
    if (returnCode !== 0) {
      this.#close('refused');
      return;
    }
    this.#ending = 'dropped';
    if (this.#hasSession && !sessionPresent) this.lostSessions += 1;
    this.#hasSession &&= sessionPresent;
    if (this.#setup.subscribes) {
      const subscriptions = [{ topic: `boiler/b${this.#index}/command/#`, qos: 1 as const }];
      this.#request({ cmd: 'subscribe', messageId: 0xffff, subscriptions });
    }
    if (this.#setup.isPersistent !== true) this.#resume();
  }

  #resume(): void {
    clearTimeout(this.#timer);
    this.#setup.onReady(this);
    this.#isReady = true;
    this.awaySinceMs = undefined;
    for (const [id, { n }] of this.#open) this.#send(id, n);
  }

  #settle(id: number): void {
    const report = this.#open.get(id);
    if (report !== undefined) this.waitsMs?.push(performance.now() - report.madeMs);
    this.#open.delete(id);
    if (this.isSettled) clearTimeout(this.#timer);
  }

  #send(messageId: number, n: number): void {
    const [topic, payload] = [toTopic(this.#index), toPayload(n, this.#index, this.firstHot)];
    this.#request({ cmd: 'publish', topic, payload, messageId, qos: 1, dup: false, retain: false });
  }

  #request(packet: Packet): void {
    this.#socket?.write(generate(packet));
    this.#expect('ackTimeouts', this.#setup.timeouts?.ackMs);
  }
}
