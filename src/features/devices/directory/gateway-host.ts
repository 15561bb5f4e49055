import { CancelSource, type CancelToken } from '../../../base/cancel.ts';
import { after } from '../../../base/clock.ts';
import { commandPattern, onlinePattern } from '../api/device-topic.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { PushQueue } from '../../../base/collections/push-queue.ts';
import { segmentToText, topicToSegments } from '../../../base/topic.ts';
import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import type { DeviceRef, NetworkComponent } from '../api/device.ts';
import { movingMessage } from '../api/machine/reconnect-grace.ts';
import type {
  AttachedDevice,
  ChildCheck,
  DeviceCommandOutcome,
  DeviceLogEntry,
  DevicePort,
  DeviceVerdict,
  PortCommand,
} from '../api.ts';
import { failure, gatewayErrorToOutcome } from './command-outcome.ts';
import { traceCommand } from './command-spans.ts';
import { type LoginApplicant, DeviceLogins, type Register } from './device-logins.ts';
import { findCapturedName, findName, nameToRef, refToName } from './device-name.ts';
import type { OutgoingCommand } from './device-record.ts';
import type { Owners } from './directory-calls.ts';
import type { AwaitedDevice, LastRoute, Removal } from './holders.ts';
import { findRemovedRecords } from './removed-records.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import { DeviceVisits, type VisitPeers } from './device-visits.ts';
import { type HeldDevice, HeldDevices } from './held-devices.ts';
import { beginNote, notedAtHubHeader } from './note-command.ts';
import { isFromOtherCluster, userHeader } from '../../../cluster/access/system-names.ts';
import { hasTopic } from '../../../cluster/bus/responses.ts';
import { busRootOf } from '../../../base/tenant-names.ts';

/** Requests that a `GatewayHost` sends to other nodes. */
export interface HostPeers extends VisitPeers {
  /** Checks whether a device has an entry or latest values. */
  readonly isKnown: (name: string) => Promise<boolean>;
  readonly register: Register;
}

/**
 * Sends a command to a device that has no connection of its own, because it talks through a server such as another
 * broker. The gateway uses any of its clients that leads to that server. `route` has the topic and client of the
 * device's last message. Resolves with the command's output, or returns `undefined` if the gateway has no such client.
 */
export type Relay = (device: DeviceRef, route: LastRoute, command: PortCommand) => Promise<unknown> | undefined;

/**
 * The interface between the gateways of a node and the device directory. A gateway decodes the messages of the devices
 * on one listener. There is one host per node, shared by all its gateways.
 *
 * Gateways call it to check logins, to attach devices, which marks them as online here, and to write their logs. The
 * node then holds these devices: they are tracked in `localDevices`, which publishes `online` and `offline`. In the
 * other direction the host delivers commands, both from calls to this node and from requests on the bus, through the
 * `port` that the gateway supplied for each device.
 *
 * While at least one gateway is open, it has two subscriptions: one responder for all command topics, and one for the
 * `online` events of other nodes, which show that a device has moved.
 */
export class GatewayHost {
  readonly localDevices: HeldDevices;
  readonly visits: DeviceVisits;
  readonly #peers: HostPeers;
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #logins: DeviceLogins;
  readonly #gateways = new Set<{ relay: Relay | undefined; component: NetworkComponent | undefined }>();
  #subscriptions: readonly BusSubscription[] = [];
  /** Prefixes of the subscribed patterns: the empty one, and that of tenants once they are enabled. */
  #topicPrefixes: readonly string[] = [''];

  constructor(context: DirectoryContext, owners: Owners, peers: HostPeers) {
    this.#context = context;
    this.#owners = owners;
    this.localDevices = new HeldDevices(context, owners);
    this.#peers = peers;
    this.visits = new DeviceVisits(context, owners, this.localDevices, peers);
    this.#logins = new DeviceLogins(context, owners, this.localDevices, peers.register);
  }

  /** Registers a gateway that is starting. The gateway calls the returned function when it stops. */
  open(relay?: Relay, component?: NetworkComponent): Unlisten {
    const { bus } = this.#context;
    if (this.#gateways.size === 0) {
      const options = {
        id: 'device commands',
        // Each gateway limits its own commands.
        concurrency: 65_536,
        // Tells the bus whether this node has the device of a command topic.
        [hasTopic]: (topic: string) => this.#findCommandTarget(topic) !== undefined,
      };
      this.#subscriptions = [
        bus.respond(this.#withRoots(commandPattern), (event, { cancel }) => this.#onRequest(event, cancel), options),
        bus.subscribe(this.#withRoots(onlinePattern), (event) => this.#onOnline(event), {
          id: 'device takeover',
          local: false,
        }),
      ];
    }
    const gateway = { relay, component };
    this.#gateways.add(gateway);
    const endUptime = this.#context.uptime.addGateway();
    return () => {
      if (this.#gateways.delete(gateway)) endUptime();
      if (this.#gateways.size === 0) for (const subscription of this.#subscriptions) subscription.stop();
    };
  }

  /** Extends the subscriptions to the topics of tenants. */
  followTenants(): void {
    this.#topicPrefixes = ['', busRootOf('{tenant}')];
    if (this.#gateways.size === 0) return;
    const [commands, takeovers] = this.#subscriptions;
    commands?.update(this.#withRoots(commandPattern));
    takeovers?.update(this.#withRoots(onlinePattern));
  }

  #withRoots(pattern: string): readonly string[] {
    return this.#topicPrefixes.map((root) => root + pattern);
  }

  /**
   * Decides whether a device may come online. `via` is the parent device that sends its messages, if any.
   *
   * The result is synchronous if the product accepts every device. Otherwise, or if `check` is given, the device's
   * directory entry is read. With `check: 'parent'`, the entry must exist and name `via` as the parent. Logs a refusal.
   * Never rejects.
   */
  admit(device: DeviceRef, via?: DeviceRef, check?: ChildCheck): DeviceVerdict | Promise<DeviceVerdict> {
    if (findName(device) === undefined) return 'not-authorized';
    const policy = this.#context.products.find(device.product)?.model;
    const admitsAll = policy === undefined || ((policy.ifUnknown ?? 'accept') === 'accept' && via === undefined);
    return admitsAll && check === undefined
      ? 'admitted'
      : this.#logins.decide({ device, via, needsParent: check === 'parent' });
  }

  /** Checks a login with the secrets of a device. Logs a refusal. Never rejects. */
  login(
    device: DeviceRef,
    verify: (secrets: Readonly<Record<string, string>>) => boolean,
    more?: Pick<LoginApplicant, 'secretName' | 'onProof'>,
  ): Promise<DeviceVerdict> {
    return this.#logins.decide({ device, verify, ...more });
  }

  /**
   * After a secret is rotated, the old one stays valid for a period, the overlap. These timers then close this node's
   * connections that have used it.
   */
  get overlaps(): DeviceLogins['overlaps'] {
    return this.#logins.overlaps;
  }

  /** Checks a login that names the device, but presents no secret. */
  identify(device: DeviceRef): Promise<DeviceVerdict> {
    return this.#logins.decide({ device, isProofMissing: true });
  }

  /**
   * Marks the device as online at this node. A second call replaces the port without calling `drop`, and the earlier
   * handle then does nothing.
   */
  attach(device: DeviceRef, port: DevicePort): AttachedDevice {
    return this.localDevices.attach(device, port);
  }

  /** Brings those devices online whose client is connected to a gateway of this node. */
  async resume(devices: readonly AwaitedDevice[]): Promise<void> {
    for (const { component } of this.#gateways) {
      for (const { name, clientId, via } of devices) {
        const client = component?.findClient?.(clientId);
        if (client === undefined) continue;
        await this.#context.throttle.awaitTurn(1);
        client.resumeDevice({ device: nameToRef(name), via: via === undefined ? undefined : nameToRef(via) });
      }
    }
  }

  /** Handles a device that has declared itself offline, by ending its session at the node that holds it. */
  leave(device: DeviceRef): void {
    this.#owners.call(refToName(device), 'leave', undefined).catch((error: unknown) => {
      this.#context.logger.warn('a device said that it is offline, but its record is out of reach', { device, error });
    });
  }

  /** Finds which of these devices were removed from the directory, and when. */
  findRemovals(names: readonly string[]): Promise<readonly Removal[]> {
    return findRemovedRecords(this.#owners, names);
  }

  /** Adds a line to the log of a known device. */
  log(device: DeviceRef, kind: DeviceLogEntry['kind'], text: string): void {
    const name = findName(device);
    if (name !== undefined) this.localDevices.log(name, kind, text);
  }

  /** Counts dropped data of a device, and logs each reason at most once a minute. */
  reportDrop(device: DeviceRef, why: string): void {
    this.localDevices.reportDrop(refToName(device), why);
  }

  /** Checks whether a device has an entry or has reported values. False if its record is unreachable. */
  isKnown(device: DeviceRef): Promise<boolean> {
    return this.#peers.isKnown(refToName(device)).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return false;
    });
  }

  /** Sends a command to a device that this node holds. Resolves with `undefined` if it does not hold the device. */
  command(name: string, order: OutgoingCommand, caller: CancelToken): Promise<DeviceCommandOutcome | undefined> {
    return traceCommand(this.#context.bus.tracing, { kind: 'server', name, order }, () =>
      this.#command(name, order, caller),
    );
  }

  async #command(name: string, order: OutgoingCommand, caller: CancelToken): Promise<DeviceCommandOutcome | undefined> {
    const device = this.localDevices.find(name);
    if (device === undefined) {
      // The record does not show the disconnect yet, so only this node can tell the caller to wait.
      const isMoving = this.localDevices.outbox.findClaim(name)?.reason === 'stopping';
      return isMoving ? failure('unreachable', movingMessage) : undefined;
    }
    if (device.state === 'silent') {
      return failure('silent', `device ${name} has sent nothing for ${device.silenceTimeoutMs} ms`);
    }
    return this.#send(name, order, caller, (command) => this.#deliver(device, command));
  }

  /**
   * Sends a command to a connectionless device. Resolves with `undefined` if no client at this node accepts its
   * commands.
   */
  relay(
    name: string,
    route: LastRoute,
    order: OutgoingCommand,
    caller: CancelToken,
  ): Promise<DeviceCommandOutcome | undefined> {
    return this.#send(name, order, caller, (command) => this.#relay(name, route, command));
  }

  #relay(name: string, route: LastRoute, command: PortCommand): Promise<unknown> | undefined {
    for (const { relay } of this.#gateways) {
      const sending = relay?.(nameToRef(name), route, command);
      if (sending !== undefined) return this.#sendAndLog(name, command, () => sending);
    }
    return undefined;
  }

  async #send(
    name: string,
    order: OutgoingCommand,
    caller: CancelToken,
    run: (command: PortCommand) => Promise<unknown> | undefined,
  ): Promise<DeviceCommandOutcome | undefined> {
    const { clock } = this.#context;
    const cancel = new CancelSource();
    const unlisten = caller.listen(() => cancel.cancel());
    const cancelTimer = clock.setTimer(after(clock.now(), order.timeoutMs), () => cancel.cancel());
    try {
      const running = run({ name: order.name, input: order.input, wait: order.wait, cancel });
      if (running === undefined) return undefined;
      const output = await running;
      return order.wait === 'sent' ? { status: 'sent' } : { status: 'replied', output };
    } catch (error) {
      if (readField(error, 'code') !== 'cancelled') return gatewayErrorToOutcome(error);
      return failure('no-answer', `device ${name} did not answer in ${order.timeoutMs} ms`);
    } finally {
      unlisten();
      cancelTimer();
    }
  }

  /** Delivers a command to a device that this node holds. If the device has no connection, a relay is tried. */
  #deliver({ name, port, isConnected }: HeldDevice, command: PortCommand): Promise<unknown> {
    const { topic, clientId, via } = port;
    const route = isConnected || topic === undefined ? undefined : { topic, clientId, via: via && refToName(via) };
    const relayed = route && this.#relay(name, route, command);
    if (relayed !== undefined) return relayed;
    return this.#sendAndLog(name, command, () => {
      if (!isConnected) throw new ClusterError('unavailable', `device ${name} has no connection at the moment`);
      return port.command(command);
    });
  }

  async #sendAndLog(name: string, command: PortCommand, send: () => Promise<unknown>): Promise<unknown> {
    try {
      const output = await send();
      this.localDevices.log(name, 'command', `${command.name}: ${command.wait}`);
      return output;
    } catch (error) {
      this.localDevices.log(name, 'command', `${command.name}: ${withoutCode(errorText(error))}`);
      throw error;
    }
  }

  /** Returns the device of a command topic, if it is connected directly to this node. */
  #findCommandTarget(topic: string): HeldDevice | undefined {
    const segments = topicToSegments(topic);
    // The topic of a tenant begins with two more segments, `$tenant` and its name.
    const tenant = segments[0] === 'device' ? undefined : segments.splice(0, 2)[1];
    const [, product = '', device = ''] = segments;
    const name = findCapturedName({ tenant, product, device });
    const held = name === undefined ? undefined : this.localDevices.find(name);
    return held?.edge === undefined ? held : undefined;
  }

  /**
   * Handles a command request from the bus. The device may have left since the request was routed here, and the
   * request then ends without a reply, and not with an error.
   */
  #onRequest(event: BusEvent, cancel: CancelToken): unknown {
    const device = this.#findCommandTarget(event.topic);
    if (device === undefined) return noReplies();
    const name = segmentToText(event.captures['name'] ?? '');
    const { value: input, headers, source: node } = event;
    const wait = headers['wait'] === 'sent' ? 'sent' : 'replied';
    const issuedCommand = { name, input, by: headers[userHeader], node, isNotedAtHub: notedAtHubHeader in headers };
    const recordInHistory = beginNote(this.#context, device.name, issuedCommand);
    const running = this.#deliver(device, { name, input, wait, cancel });
    if (recordInHistory !== undefined) {
      const toOutcome = (output: unknown): DeviceCommandOutcome =>
        wait === 'sent' ? { status: wait } : { status: wait, output };
      void running.then(toOutcome, gatewayErrorToOutcome).then(recordInHistory);
    }
    return running;
  }

  #onOnline(event: BusEvent): void {
    const { value, source } = event;
    if (source === this.#context.self.name || isFromOtherCluster(event)) return;
    const name = findCapturedName(event.captures);
    if (name === undefined) return;
    const version = readField(value, 'version');
    const session = readField(value, 'session') ?? version;
    // Versions order the connections of a device across nodes. Make this node's next versions higher than the one that
    // it has just seen, so that a later connection here wins even if the local clock is behind.
    if (typeof version === 'number') this.localDevices.versions.observe(version);
    // An event without a session was published by a program, and says nothing about a connection.
    if (typeof session === 'number') this.localDevices.onOnlineAt(source, name, session);
  }
}

function noReplies(): AsyncIterable<never> {
  const replies = new PushQueue<never>();
  replies.end();
  return replies;
}
