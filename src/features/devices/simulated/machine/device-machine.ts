/**
 * The behavior of a device that `simulateDevices` simulates, without any I/O. In provisioning, a device without a
 * password logs in with the shared secret of its product to get one. An order is the `firmware` command that tells it
 * to update.
 */
import { readField } from '../../../../base/errors.ts';
import { toJson } from '../../../../base/plain-json.ts';
import { drawUnit, type Random } from '../../../../base/random.ts';
import { bytesToText } from '../../../../base/text.ts';
import { retryDelayMs } from '../../../../base/time/backoff.ts';
import type { FirmwareOrder } from '../../api/firmware-order.ts';
import type { DeviceBehavior, DevicePlan, Moment, SimulatedEvent, SimulatedFailure } from './device-plan.ts';
import { DeviceUpdate, findOrder, type UpdateEffects, type UpdateProgress } from './device-update.ts';
import { DeviceValues, type Outcome } from './device-values.ts';

/** Settings that differ between the devices of a simulation. */
export interface DeviceTraits {
  readonly id: string;
  readonly password: string | undefined;
  readonly fails: readonly SimulatedFailure[];
  readonly random: Random;
  readonly behavior?: DeviceBehavior | undefined;
}

/** I/O that the driver performs for a device. No effect calls back into the machine synchronously. */
export interface DeviceEffects extends Pick<UpdateEffects, 'fetch' | 'endFetch'> {
  /** Connects, logs in and subscribes. The driver then calls `connected` or `lost`. */
  connect(password: string | undefined, filters: readonly string[]): void;
  /** Closes the connection after sending the queued messages. The driver does not call `lost` afterwards. */
  disconnect(): void;
  subscribe(filter: string): void;
  /**
   * Publishes a message. If `mark` is given, the driver passes it to `confirmed` when the broker has acknowledged the
   * message.
   */
  publish(topic: string, json: string, qos: 0 | 1, mark?: object): void;
  emit(event: SimulatedEvent): void;
}

const backoff = { backoffMs: 1000, backoffMaxMs: 30_000 };
/**
 * The backoff is reset only after a connection has lasted this long. If two simulations use the same device name, each
 * login disconnects the other one, and without a growing backoff they would do so in a tight loop.
 */
const stableConnectionMs = 10_000;
const provisionTimeoutMs = 30_000;
const restartMs = 200;
const failureMessage = 'simulated failure';

/**
 * State machine of one simulated device that speaks the JSON protocol. `DeviceDriver` feeds it connection events and
 * messages, performs its effects, and calls `tick` at `nextMs`.
 *
 * States:
 * - `waiting`: disconnected until `#dueMs`. This is the initial state, and follows every disconnect.
 * - `connecting`: waits for `connected` or `lost`.
 * - `provisioning`: logged in with the product secret and waits for a password, with which it then reconnects.
 * - `online`: sends reports and events, and runs commands.
 *
 * A firmware update (`DeviceUpdate`) runs independently of these states and survives reconnects. At most one is active:
 * a new order replaces it, and a repeated order does not restart it.
 */
export class DeviceMachine {
  /** `product/id`. */
  readonly name: string;
  readonly values: DeviceValues;
  readonly #plan: DevicePlan;
  readonly #traits: DeviceTraits;
  /**
   * Random source for timing. It is separate from that of the values, so that a lost connection does not change the
   * values.
   */
  readonly #random: Random;
  readonly #effects: DeviceEffects;
  #state: 'waiting' | 'connecting' | 'provisioning' | 'online' = 'waiting';
  #password: string | undefined;
  /** Whether the next login uses the product secret instead of `#password`. */
  #usesProductSecret: boolean;
  /** Number of consecutive connection failures, which determines the backoff. */
  #failures = 0;
  /** When the device came online. `Infinity` while it is not online. */
  #onlineSinceMs = Infinity;
  /** Next deadline of the current state: the end of the backoff, the provisioning timeout, or the next report. */
  #dueMs: number;
  /** Time of the next event. Infinite unless the device is online and its model has events. */
  #eventMs = Infinity;
  /** Whether this connection has subscribed to file chunks. */
  #isSubscribedToChunks = false;
  #update: DeviceUpdate | undefined;
  /** Last update progress, until the broker acknowledges it. It is resent after a reconnect. */
  #unconfirmedProgress: UpdateProgress | undefined;
  /** Failure of the last update. It is resent if the same order arrives again. */
  #updateFailure: UpdateProgress | undefined;

  constructor(plan: DevicePlan, traits: DeviceTraits, at: Moment, effects: DeviceEffects) {
    this.name = `${plan.product.name}/${traits.id}`;
    this.values = new DeviceValues(plan, traits.random.fork('values'), at, traits.behavior);
    this.#plan = plan;
    this.#traits = traits;
    this.#random = traits.random;
    this.#effects = effects;
    this.#password = traits.password;
    this.#usesProductSecret = traits.password === undefined && plan.productSecret !== undefined;
    this.#dueMs = at.nowMs;
  }

  get isOnline(): boolean {
    return this.#state === 'online';
  }

  /** The current or last firmware update. The driver passes the bytes of an HTTP download to it. */
  get update(): DeviceUpdate | undefined {
    return this.#update;
  }

  get nextMs(): number {
    return Math.min(this.#dueMs, this.#eventMs, this.#update?.nextMs ?? Infinity);
  }

  tick(at: Moment): void {
    const { nowMs } = at;
    this.#update?.tick(nowMs);
    if (nowMs >= this.#eventMs) this.#sendEvent(at);
    if (nowMs < this.#dueMs) return;
    if (this.#state === 'waiting') this.#connect();
    else if (this.#state === 'provisioning') this.#abortProvisioning(nowMs, 'provisioning got no response');
    else {
      const { everyMs } = this.#plan;
      // Skip the reports that were missed while the process was busy.
      this.#dueMs += everyMs * (Math.floor((nowMs - this.#dueMs) / everyMs) + 1);
      this.#report(at, false);
    }
  }

  /** Called when the broker has accepted the login and the subscriptions. */
  connected(at: Moment): void {
    const { nowMs } = at;
    if (this.#usesProductSecret) {
      this.#state = 'provisioning';
      this.#dueMs = nowMs + provisionTimeoutMs;
      return this.#publish('ask/provision', { id: 'provision' });
    }
    const { everyMs, eventEveryMs, product } = this.#plan;
    this.#state = 'online';
    this.#onlineSinceMs = nowMs;
    // Add jitter, so that devices that connect together do not report together.
    this.#dueMs = nowMs + everyMs * (1 - drawUnit(this.#random));
    if (product.events !== undefined) this.#eventMs = nowMs + eventEveryMs * (1 - drawUnit(this.#random));
    this.#effects.emit({ kind: 'online' });
    this.#report(at, true);
    if (this.#unconfirmedProgress !== undefined) this.#sendProgress(this.#unconfirmedProgress);
    return this.#update?.resume(nowMs);
  }

  /** Called when the connection has failed or closed. */
  lost(nowMs: number, why: string, isLoginRefused = false): void {
    if (nowMs - this.#onlineSinceMs >= stableConnectionMs) this.#failures = 0;
    // The device may have been removed from the cluster, which makes its password invalid. So after each refused login,
    // alternate between the password and the product secret. The product secret works only if the cluster has no
    // password in use for the device.
    if (isLoginRefused && this.#plan.productSecret !== undefined && this.#password !== undefined) {
      this.#usesProductSecret = !this.#usesProductSecret;
    }
    this.#effects.emit({ kind: 'problem', why });
    this.#enterWaiting(nowMs + retryDelayMs(backoff, this.#failures, this.#random));
    this.#failures += 1;
  }

  confirmed(mark: object): void {
    if (mark === this.#unconfirmedProgress) this.#unconfirmedProgress = undefined;
  }

  /** Handles a message from the broker. The payload is valid only during the call. */
  receive(at: Moment, topic: string, payload: Uint8Array): void {
    if (!topic.startsWith(`${this.name}/`)) return;
    const [kind, name = '', offset] = topic.slice(this.name.length + 1).split('/');
    if (kind === 'answer' && name === 'file' && offset !== undefined) {
      if (/^\d+$/.test(offset)) this.#update?.receive(at.nowMs, Number(offset), payload);
      return;
    }
    const body = findJson(payload);
    const id = readField(body, 'id');
    if (kind === 'command' && typeof id === 'string') this.#handleCommand(at, id, name, readField(body, 'input'));
    else if (kind === 'answer' && name === 'file') this.#update?.interrupt(at.nowMs, responseToError(body));
    else if (kind === 'answer' && name === 'provision') this.#onProvision(at.nowMs, body);
  }

  #connect(): void {
    this.#state = 'connecting';
    this.#dueMs = Infinity;
    if (this.#usesProductSecret) this.#effects.connect(this.#plan.productSecret, [`${this.name}/answer/provision`]);
    else this.#effects.connect(this.#password, [`${this.name}/command/+`]);
  }

  #enterWaiting(untilMs: number): void {
    if (this.#state === 'online') this.#effects.emit({ kind: 'offline' });
    this.#state = 'waiting';
    this.#dueMs = untilMs;
    this.#eventMs = Infinity;
    this.#onlineSinceMs = Infinity;
    this.#isSubscribedToChunks = false;
  }

  #abortProvisioning(nowMs: number, why: string): void {
    this.#effects.disconnect();
    this.#usesProductSecret = this.#password === undefined;
    this.lost(nowMs, why);
  }

  #restart(nowMs: number): void {
    if (this.#state !== 'online') return;
    this.#effects.disconnect();
    this.#enterWaiting(nowMs + restartMs);
  }

  #onProvision(nowMs: number, body: unknown): void {
    if (this.#state !== 'provisioning') return;
    const password = readField(readField(body, 'output'), 'password');
    if (typeof password !== 'string') {
      return this.#abortProvisioning(nowMs, `provisioning failed: ${responseToError(body)}`);
    }
    this.#password = password;
    this.#usesProductSecret = false;
    this.#failures = 0;
    this.#effects.emit({ kind: 'provisioned', password });
    this.#effects.disconnect();
    return this.#enterWaiting(nowMs);
  }

  #handleCommand(at: Moment, id: string, name: string, input: unknown): void {
    const order = name === 'firmware' ? findOrder(input) : undefined;
    if (order !== undefined) {
      this.#publish('reply', { id });
      return this.#handleOrder(at, order);
    }
    const outcome = this.#runCommand(name, input, at.wallMs);
    this.#publish('reply', { id, ...outcome });
    if ('error' in outcome) return this.#effects.emit({ kind: 'refusal' });
    this.#effects.emit({ kind: name === 'write' ? 'write' : 'command' });
    const mayHaveChanged = name === 'write' || (name !== 'read' && this.#traits.behavior?.command !== undefined);
    return mayHaveChanged ? this.#report(at, true) : undefined;
  }

  #runCommand(name: string, input: unknown, wallMs: number): Outcome {
    if (this.#traits.fails.includes(name === 'write' ? name : 'command')) return { error: failureMessage };
    if (name === 'write') return this.values.write(input);
    if (name === 'read') return this.values.read(input);
    if (name === 'firmware' && this.#plan.product.commands?.[name] === undefined) {
      return { error: 'an order has id, version, size and sha256' };
    }
    return this.values.run(name, input, wallMs);
  }

  /**
   * Handles an update order. A repeated one only refreshes the running update or resends its failure. A new one
   * replaces the running update, and starts nothing if the device already has that version.
   */
  #handleOrder(at: Moment, order: FirmwareOrder): void {
    const [effects, current] = [this.#effects, this.#update];
    const isRepeated = current?.order.id === order.id;
    effects.emit({ kind: 'order', id: order.id, isRepeated });
    if (isRepeated && !current.isEnded) current.order = order;
    else if (isRepeated && this.#updateFailure !== undefined) this.#sendProgress(this.#updateFailure);
    else {
      if (current?.isEnded === false) {
        current.end();
        this.#unconfirmedProgress = undefined;
        effects.emit({ kind: 'replaced', id: current.order.id });
      }
      if (order.version === this.values.version) this.#report(at, true);
      else this.#startUpdate(at.nowMs, order);
    }
  }

  #startUpdate(nowMs: number, order: FirmwareOrder): void {
    const effects = this.#effects;
    const device = { plan: this.#plan, random: this.#random, isFailing: this.#traits.fails.includes('update') };
    this.#updateFailure = undefined;
    this.#update = new DeviceUpdate(order, device, {
      fetch: (url, offset) => effects.fetch(url, offset),
      endFetch: () => effects.endFetch(),
      requestChunk: (part) => this.#requestChunk(part),
      progress: (progress) => {
        this.#sendProgress(progress);
        if (progress.state !== 'failed') return;
        this.#updateFailure = progress;
        effects.emit({ kind: 'update-failed', id: order.id, why: progress.error });
      },
      installed: (atMs) => {
        this.values.version = order.version;
        this.#unconfirmedProgress = undefined;
        effects.emit({ kind: 'updated', id: order.id });
        this.#restart(atMs);
      },
    });
    effects.emit({ kind: 'updating', id: order.id });
    this.#update.start(nowMs);
  }

  #requestChunk(part: object): boolean {
    if (this.#state !== 'online') return false;
    // Subscribe only when needed, because most devices never download a file.
    if (!this.#isSubscribedToChunks) this.#effects.subscribe(`${this.name}/answer/#`);
    this.#isSubscribedToChunks = true;
    this.#publish('ask/file', part);
    return true;
  }

  #sendProgress(progress: UpdateProgress): void {
    this.#unconfirmedProgress = progress;
    if (this.#state === 'online') this.#effects.publish(`${this.name}/event/firmware`, toJson(progress), 1, progress);
  }

  #sendEvent({ nowMs, wallMs }: Moment): void {
    this.#eventMs = nowMs + this.#plan.eventEveryMs;
    const event = this.values.findEvent(wallMs);
    if (event === undefined) return;
    const json = event.data === undefined ? '' : toJson(event.data);
    this.#effects.publish(`${this.name}/event/${event.name}`, json, this.#plan.qos);
    this.#effects.emit({ kind: 'event' });
  }

  /**
   * Sends a report. A full report includes the firmware version, from which the cluster learns that an update has
   * succeeded, so it always uses QoS 1.
   */
  #report(at: Moment, isFull: boolean): void {
    const json = JSON.stringify(this.values.measure(at, isFull));
    this.#effects.publish(`${this.name}/report`, json, isFull ? 1 : this.#plan.qos);
    this.#effects.emit(reportEvent);
  }

  #publish(subtopic: string, body: object): void {
    this.#effects.publish(`${this.name}/${subtopic}`, JSON.stringify(body), 1);
  }
}

const reportEvent: SimulatedEvent = { kind: 'report' };

function findJson(payload: Uint8Array): unknown {
  try {
    return JSON.parse(bytesToText(payload));
  } catch {
    // Malformed JSON has no id to reply to.
    return undefined;
  }
}

function responseToError(body: unknown): string {
  const error = readField(body, 'error') ?? 'the response cannot be read';
  const text = readField(error, 'message') ?? error;
  return (typeof text === 'string' ? text : toJson(text)).slice(0, 200);
}
