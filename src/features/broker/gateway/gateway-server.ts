import type { Address } from '../../../base/address.ts';
import type { Random } from '../../../base/random.ts';
import { type MqttLevel, noProperties } from '../../../io/mqtt/machine/packets.ts';
import { readConnect } from '../../../io/mqtt/machine/read-connect.ts';
import { writeConnack } from '../../../io/mqtt/machine/write-packet.ts';
import type { Admission, Authenticate, DeviceClient, DeviceRef, NetworkComponent } from '../../devices/api/device.ts';
import { mayTakeClientId } from '../machine/client-id-owner.ts';
import { findTerms } from '../client-terms.ts';
import {
  createGatewayPreset,
  type DeviceConnect,
  type GatewayPreset,
  validateConnect,
  writeSuccessConnack,
} from './gateway-preset.ts';
import { MqttClient } from './mqtt-client.ts';
import type { MqttCounters } from './mqtt-counters.ts';
import { type MqttOptions, type ResolvedMqttOptions, resolveMqttOptions } from './mqtt-options.ts';
import { type MqttReason, reasonCodes, refuseClient } from './mqtt-reasons.ts';
import { type MqttDeps, MqttServer } from './mqtt-server.ts';
import type { PacketPort } from './packet-port.ts';

interface GatewayDeps extends MqttDeps {
  /** Generates ids for clients that connect without one. */
  readonly random: Random;
}

/**
 * The server of the MQTT gateway (`createMqttGateway`), a small alternative to the broker that only connects devices.
 * It handles each CONNECT, lets the application's `authenticate` hook decide who may connect, and passes each admitted
 * client to the `accept` callback of `start`, whose caller decodes its messages.
 *
 * Sessions are local and end with their connection, and a new connection takes the client id over from an earlier one.
 * A `PacketPort` is one client's connection.
 */
export class GatewayServer implements NetworkComponent {
  readonly kind = 'mqtt';
  readonly counters: MqttCounters;
  readonly #deps: GatewayDeps;
  readonly #options: ResolvedMqttOptions;
  readonly #preset: GatewayPreset;
  readonly #server: MqttServer;
  readonly #clients = new Set<MqttClient>();
  readonly #byId = new Map<string, MqttClient>();
  #accept: ((client: DeviceClient) => void) | undefined;

  /** Throws `invalid-options` or `insecure-address`. */
  constructor(deps: GatewayDeps, options: MqttOptions) {
    this.#deps = deps;
    this.#options = resolveMqttOptions(options);
    this.#preset = createGatewayPreset(this.#options);
    this.#server = new MqttServer(deps, options);
    this.counters = this.#server.counters;
  }

  get local(): Address {
    return this.#server.local;
  }

  stats(): Readonly<Record<keyof MqttCounters, number>> {
    return { ...this.counters };
  }

  start(accept: (client: DeviceClient) => void): Promise<void> {
    this.#accept ??= accept;
    return this.#server.servePackets({
      onConnect: (packet, port) => {
        this.#onConnect(packet, port);
      },
      onStop: () => {
        for (const client of this.#clients) client.close('stopping');
      },
    });
  }

  stop(): Promise<void> {
    return this.#server.stop();
  }

  /** @internal */
  findClient(clientId: string): MqttClient | undefined {
    return this.#byId.get(clientId);
  }

  #onConnect(bytes: Uint8Array, port: PacketPort): void {
    const { authenticate } = this.#options;
    const packet = readConnect(bytes, true);
    const connectOrReason = validateConnect(packet);
    if (connectOrReason === 'malformed') port.onInvalidPacket(connectOrReason);
    else if (typeof connectOrReason === 'string') this.#refuse(port, packet.level, connectOrReason, '');
    else if (authenticate === undefined) this.#admitAnyone(port, connectOrReason);
    else void this.#authenticate(port, connectOrReason, authenticate);
  }

  /**
   * Admits a client when there is no hook. This runs in the socket's read handler, where an uncaught error would end
   * the process.
   */
  #admitAnyone(port: PacketPort, connect: DeviceConnect): void {
    const { level, clientId } = connect;
    try {
      this.#admit(port, connect, () => true);
    } catch (error) {
      this.#server.log.error('the owner of MQTT sessions failed', { clientId, remote: port.remote, error });
      this.#refuse(port, level, 'unavailable', clientId);
    }
  }

  async #authenticate(port: PacketPort, connect: DeviceConnect, authenticate: Authenticate): Promise<void> {
    const { logger } = this.#deps;
    const { level, clientId, user, password } = connect;
    const { remote, certificate } = port;
    // A client that waited in the queue may have disconnected. That becomes known one microtask after its bytes arrive,
    // and then the hook need not run.
    await Promise.resolve();
    if (port.closed) return;
    let admission: Admission = { kind: 'refused', reason: 'unavailable' };
    try {
      const result: unknown = await authenticate({ clientId, user, password, remote, certificate });
      if (isAdmission(result)) admission = copyAdmission(result);
      else logger.error('the authenticate hook returned neither an admission nor a refusal', { clientId, remote });
    } catch (error) {
      logger.error('the authenticate hook failed', { clientId, remote, error });
    }
    if (admission.kind === 'refused') this.#refuse(port, level, admission.reason, clientId);
    else this.#admit(port, connect, this.#guard(admission.allows, clientId, remote), admission.pass);
  }

  /**
   * Wraps the hook's `allows`, which is called for device messages. An error in it must not end the process, so it
   * counts as a denial.
   */
  #guard(allows: (device: DeviceRef) => boolean, clientId: string, remote: string): (device: DeviceRef) => boolean {
    return (device) => {
      const fields = { clientId, remote, device };
      try {
        const result: unknown = allows(device);
        if (typeof result === 'boolean') return result;
        // A promise is truthy, and would allow every device.
        this.#deps.logger.error('`allows` of the authenticate hook must return true or false synchronously', fields);
      } catch (error) {
        this.#deps.logger.error('`allows` of the authenticate hook failed', { ...fields, error });
      }
      return false;
    };
  }

  /**
   * Creates the client and sends CONNACK. `allows` says which devices the client may act for. `pass` comes from a
   * built-in device login, and has `enrol` if the client has only the secret of a product, with which it may request
   * its own.
   */
  #admit(port: PacketPort, connect: DeviceConnect, allows: DeviceClient['allows'], pass?: DeviceClient['pass']): void {
    // A client that has disconnected must not take over the id of a connected one.
    if (port.closed) return;
    const { counters, log } = this.#server;
    const { level, user } = connect;
    const clientId = connect.clientId === '' ? this.#generateClientId() : connect.clientId;
    // Every device of a product has the product's secret. A client with only that secret (`enrol`) could name any
    // device's client id, so it neither takes that id over nor reserves it.
    const reservesId = pass?.enrol === undefined;
    if (reservesId && !this.#takeOver(clientId, user)) {
      this.#refuse(port, level, 'client-id-invalid', clientId);
      return;
    }
    const terms = findTerms(connect, this.#preset.limits);
    const client = new MqttClient({
      connection: port,
      clock: this.#deps.clock,
      options: this.#options,
      commandWindowOptions: this.#preset.commandWindowOptions,
      counters,
      log,
      terms,
      clientId,
      user,
      allows,
      pass,
      will: connect.willMessage,
      onEnded: this.#onEnded,
    });
    if (reservesId) this.#byId.set(clientId, client);
    this.#clients.add(client);
    counters.clients = this.#clients.size;
    // Before MQTT 5, a client cannot know the size limit, so an oversized packet does not close its connection.
    port.handOver({ idleTimeoutMs: terms.silenceMs, skipsOversized: level < 5 }, client);
    port.send(writeSuccessConnack(connect, terms, clientId, this.#preset));
    // Ending the handshake lets the next queued connection begin. That one may also be admitted synchronously, so the
    // call is deferred, or a long queue would overflow the stack.
    void Promise.resolve().then(() => port.endHandshake());
    this.#accept?.(client);
    port.proceed();
  }

  /**
   * Disconnects the client with this id. Returns false, and leaves it connected, if it belongs to another verified
   * user, unless the new user owns the id.
   */
  #takeOver(clientId: string, user: string | undefined): boolean {
    const earlier = this.#byId.get(clientId);
    if (earlier === undefined) return true;
    const isForeign = this.#options.authenticate !== undefined && earlier.user !== user;
    if (isForeign && !mayTakeClientId(clientId, user, earlier.user)) return false;
    this.counters.takenOver += 1;
    earlier.close('taken-over');
    return true;
  }

  readonly #onEnded = (client: MqttClient): void => {
    if (this.#byId.get(client.clientId) === client) this.#byId.delete(client.clientId);
    this.#clients.delete(client);
    this.counters.clients = this.#clients.size;
  };

  #refuse(port: PacketPort, level: MqttLevel, reason: MqttReason, clientId: string): void {
    if (port.closed) return;
    port.endHandshake();
    const code = reasonCodes[reason];
    const connack = writeConnack(level, { sessionPresent: false, code, properties: noProperties });
    refuseClient(this.#server, port, { clientId, code, reason, connack });
  }

  #generateClientId(): string {
    const { random } = this.#deps;
    for (;;) {
      const clientId = `auto-${random.below(0x1_0000_0000).toString(36)}${random.below(0x1_0000_0000).toString(36)}`;
      if (!this.#byId.has(clientId)) return clientId;
    }
  }
}

/** Copies the hook's result, because the hook may reuse the same object for the next client. */
function copyAdmission(result: Admission): Admission {
  if (result.kind === 'refused') return { kind: 'refused', reason: result.reason };
  return { kind: 'admitted', allows: (device) => result.allows(device), pass: result.pass };
}

/** Validates the hook's result. A JavaScript hook can return anything, for example `undefined` for an unknown user. */
function isAdmission(result: unknown): result is Admission {
  if (typeof result !== 'object' || result === null || !('kind' in result)) return false;
  if (result.kind === 'admitted') return 'allows' in result && typeof result.allows === 'function';
  return result.kind === 'refused' && 'reason' in result && refusals.has(result.reason);
}

const refusals: ReadonlySet<unknown> = new Set(['bad-credentials', 'not-authorized', 'unavailable']);
