import { must } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { errorText, withoutCode } from '../../../base/errors.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import type { Connection } from '../../../io/transport/connections.ts';
import { DeviceLink, type LinkLogin, type LinkOwner } from './device-link.ts';
import type { Dialer, DialQueue } from './dial-queue.ts';
import type { Download, HttpDownloads } from './http-downloads.ts';
import { type DeviceEffects, DeviceMachine, type DeviceTraits } from './machine/device-machine.ts';
import type { DevicePlan, Moment, SimulatedEvent } from './machine/device-plan.ts';

export interface SimulationDeps {
  readonly clock: Clock;
  readonly plan: DevicePlan;
  /** One dial function for each broker. */
  readonly dials: readonly (() => Promise<Connection>)[];
  readonly downloads: Pick<HttpDownloads, 'add' | 'cancel' | 'stop'>;
}

/** State and callbacks that a simulation shares with all its device drivers. */
export interface DriverContext extends SimulationDeps {
  readonly queue: DialQueue;
  onEvent(id: string, event: SimulatedEvent): void;
  onDropped(why: string): void;
  onDownloaded(bytes: number): void;
  /** A dial or a download has failed. The cause may lie in this process. */
  onNetworkError(error: unknown): void;
  /** Reports an unexpected error, which stops the simulation. */
  onFatalError(error: unknown): void;
  /** Counts connections that are open or being opened. */
  onConnections(change: 1 | -1): void;
}

/**
 * Performs the I/O of one device that `simulateDevices` simulates: its timer, its MQTT connection (the link) and its
 * firmware downloads. `DeviceMachine` makes all decisions. The driver carries out the effects that it requests, and
 * feeds the results back to it.
 */
export class DeviceDriver implements DeviceEffects, LinkOwner, Dialer {
  readonly machine: DeviceMachine;
  readonly traits: DeviceTraits;
  readonly #context: DriverContext;
  readonly #alarm: Alarm;
  /** Index of the broker to dial, modulo the number of brokers. It advances after each failure. */
  #brokerIndex: number;
  #login: LinkLogin | undefined;
  #link: DeviceLink | undefined;
  #download: Download | undefined;
  #isStopped = false;

  constructor(context: DriverContext, traits: DeviceTraits, index: number) {
    this.#context = context;
    this.traits = traits;
    this.#brokerIndex = index;
    this.#alarm = new Alarm(context.clock, () => this.tick());
    this.machine = new DeviceMachine(context.plan, traits, this.#now(), this);
  }

  tick(): void {
    this.#step((at) => this.machine.tick(at));
  }

  stop(): void {
    this.#isStopped = true;
    this.#alarm.stop();
    this.disconnect();
  }

  connect(password: string | undefined, filters: readonly string[]): void {
    this.#login = { name: this.machine.name, password, filters };
    this.#context.queue.add(this);
  }

  dial(): void {
    const context = this.#context;
    const dial = must(context.dials[this.#brokerIndex % context.dials.length], 'a broker');
    context.onConnections(1);
    void dial().then(
      (connection) => {
        const link = new DeviceLink(context.clock, connection, must(this.#login, 'a login'), this);
        this.#link = link;
        link.start();
        return this.#isStopped ? this.disconnect() : undefined;
      },
      (error: unknown) => {
        context.onConnections(-1);
        context.onNetworkError(error);
        this.onLost(withoutCode(errorText(error)), false);
      },
    );
  }

  disconnect(): void {
    this.#link?.end();
    this.#link = undefined;
  }

  subscribe(filter: string): void {
    this.#link?.subscribe([filter]);
  }

  /**
   * Queues a message. If `mark` is given, it is passed to `machine.confirmed` when the broker acknowledges the message.
   */
  publish(topic: string, json: string, qos: 0 | 1, mark?: object): void {
    this.#link?.publish(topic, json, qos, mark);
  }

  emit(event: SimulatedEvent): void {
    this.#context.onEvent(this.traits.id, event);
  }

  fetch(url: string, offset: number): void {
    const context = this.#context;
    this.endFetch();
    this.#download = {
      url,
      offset,
      onBytes: (from, bytes) => {
        context.onDownloaded(bytes.length);
        this.#step(({ nowMs }) => this.machine.update?.receive(nowMs, from, bytes));
      },
      onEnd: (error) => {
        if (error !== undefined) context.onNetworkError(error);
        const why = error === undefined ? 'the file is shorter than the order says' : withoutCode(errorText(error));
        this.#step(({ nowMs }) => this.machine.update?.interrupt(nowMs, why));
      },
    };
    context.downloads.add(this.#download);
  }

  endFetch(): void {
    if (this.#download !== undefined) this.#context.downloads.cancel(this.#download);
    this.#download = undefined;
  }

  onReady(): void {
    this.#context.queue.release(this);
    this.#step((at) => this.machine.connected(at));
  }

  onMessage(topic: string, payload: Uint8Array): void {
    if (topic.startsWith('/answer/file/', this.machine.name.length)) this.#context.onDownloaded(payload.length);
    this.#step((at) => this.machine.receive(at, topic, payload));
  }

  onConfirmed(mark: object): void {
    this.machine.confirmed(mark);
  }

  onDropped(why: string): void {
    this.#context.onDropped(why);
  }

  onLost(why: string, isLoginRefused: boolean): void {
    this.#link = undefined;
    this.#brokerIndex += 1;
    this.#context.queue.release(this);
    this.#step(({ nowMs }) => this.machine.lost(nowMs, why, isLoginRefused));
  }

  onClosed(): void {
    this.#context.onConnections(-1);
  }

  #now(): Moment {
    const { clock } = this.#context;
    return { nowMs: clock.now(), wallMs: clock.wallMs() };
  }

  /** Runs one input of the machine, then flushes what it has published and reschedules its timer. */
  #step(work: (at: Moment) => void): void {
    if (this.#isStopped) return;
    try {
      work(this.#now());
      this.#link?.onActivity();
      this.#alarm.set(this.machine.nextMs);
    } catch (error) {
      this.#context.onFatalError(error);
    }
  }
}
