import { textToBytes } from '../../../base/text.js';
import type { ClientLogin } from '../../../io/mqtt/machine/client/client-packets.js';
import type { BridgeConnector, BridgeContext, BridgeEnd, BridgePlan, BridgeServer } from '../api/bridge.js';
import { MqttLink } from './mqtt-link.js';
import { LinkHistory } from './mqtt-outbox.js';
import { type MqttSettings, readMqttSettings, selectRetained } from './mqtt-settings.js';

/**
 * The bridge connector for a remote MQTT broker. Besides the main connection, it opens short ones with separate client
 * ids: probes, which check whether a preferred server is back, and tests. It also removes the persistent session on a
 * backup server that the bridge has left, which would otherwise keep collecting messages.
 */
export const mqttConnector: BridgeEnd = { configure };

/** Session expiry of a probe in MQTT 5, in case the probe never removes its session. */
const probeSessionSeconds = 60;
/**
 * `endSession` first tests whether two servers are one cluster. It stops doing so after the active connection was lost
 * during this many consecutive tests. A single loss may be a coincidence.
 */
const lostLinksMax = 2;

function configure(plan: BridgePlan): BridgeConnector {
  const settings = readMqttSettings(plan);
  if (plan.urls.some((url) => url.includes(','))) {
    throw plan.settings.fault('server', 'give one host, and the others in backupServer');
  }
  const client = new MqttClient(plan.name, settings);
  const connector: BridgeConnector = {
    connect: (server, context) => client.connect(server, context),
    probe: (server, context) => client.probe(server, context),
    // Probes and `endSession` share a client id. A concurrent probe would end the session with which `endSession` tests
    // whether two servers are one cluster.
    probesInTurn: true,
    test: (server, context) => client.test(server, context),
    selectRetained: (filters) => selectRetained(settings, filters),
  };
  if (settings.login.cleanStart || settings.subscriptions.length === 0) return connector;
  // `endSession` would connect with the bridge's own client id, and so take over the active connection.
  if (settings.clientId !== undefined && settings.clientId === settings.probeClientId) return connector;
  return { ...connector, endSession: (left, active, context) => client.endSession(left, active, context) };
}

/**
 * State that outlives a connection, for one part of the bridge. A part is one of its parallel queues, with its own
 * connection.
 */
interface Part {
  readonly history: LinkHistory;
  /** Consecutive times that the active link was lost while `endSession` tested whether two servers are one cluster. */
  lostLinks: number;
}

/** Opens the connections of one bridge. */
class MqttClient {
  readonly #name: string;
  readonly #settings: MqttSettings;
  readonly #parts: Part[] = [];

  constructor(name: string, settings: MqttSettings) {
    this.#name = name;
    this.#settings = settings;
  }

  connect(server: BridgeServer, context: BridgeContext): Promise<MqttLink> {
    return this.#open(server, context, {}, this.#partOf(context).history);
  }

  async probe(server: BridgeServer, context: BridgeContext): Promise<void> {
    await this.#connectAndClose(server, context, this.#probeIdOf(context), 'end');
  }

  /**
   * Tests a server with a separate client id. The ids of the bridge and of its probes may have sessions that the
   * running bridge needs.
   */
  async test(server: BridgeServer, context: BridgeContext): Promise<undefined> {
    const { clientId } = this.#settings;
    const testClientId = `${clientId ?? 'scalebus'}-${context.origin ?? 'test'}`;
    await this.#connectAndClose(server, context, testClientId, 'end');
  }

  /**
   * Removes the bridge's session on the backup server `left`. Skips that if both servers are one cluster, because they
   * then share the active session.
   */
  async endSession(left: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean> {
    const [bridgeClientId, probeId] = [this.#idOf(context), this.#probeIdOf(context)];
    if (this.#partOf(context).lostLinks >= lostLinksMax) return false;
    const isShared = await this.#testSharedSessions(left, active, context);
    // Remove the probe session on `active`, unless the test found one there. That may be the bridge's active session,
    // because some servers use the user name as the client id.
    if (!isShared) await this.#connectAndClose(active, context, probeId, 'end');
    // If `left` has not kept the probe session, it keeps no sessions at all, and there is nothing to remove.
    const keepsSessions = !isShared && (await this.#connectAndClose(left, context, probeId, 'keep'));
    await this.#connectAndClose(left, context, probeId, 'end');
    if (!keepsSessions) return false;
    const hadSession = await this.#connectAndClose(left, context, bridgeClientId, 'keep');
    await this.#connectAndClose(left, context, bridgeClientId, 'end');
    return hadSession;
  }

  /**
   * Tests whether two servers share sessions, by creating a probe session on `left` and checking for it on `active`.
   * Leaves that session on both.
   */
  async #testSharedSessions(left: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean> {
    const probeId = this.#probeIdOf(context);
    const reached = new Set<BridgeServer>();
    const dial: BridgeContext['dial'] = async (server, port) => {
      const connection = await context.dial(server, port);
      reached.add(server);
      return connection;
    };
    try {
      await this.#connectAndClose(left, { ...context, dial }, probeId, 'keep');
      return await this.#connectAndClose(active, context, probeId, 'keep');
    } finally {
      if (reached.size > 0) this.#countLostLink(context);
    }
  }

  /**
   * Counts whether the test has ended the active link. Some servers allow only one connection per login, so the test
   * would end every new link there.
   */
  #countLostLink(context: BridgeContext): void {
    const part = this.#partOf(context);
    part.lostLinks = context.cancel.cancelled ? part.lostLinks + 1 : 0;
    if (part.lostLinks < lostLinksMax) return;
    context.logger.warn(
      'a server closes the connection of a bridge when a second one opens, so sessions at backup servers stay; set cleanStart if their old messages must not arrive',
      { bridge: this.#name },
    );
  }

  /**
   * Connects without a will, and disconnects. `sessionAction` says whether the session is kept or removed. Resolves with the
   * server's Session Present flag.
   */
  async #connectAndClose(
    server: BridgeServer,
    context: BridgeContext,
    clientId: string,
    sessionAction: 'keep' | 'end',
  ): Promise<boolean> {
    const properties = {
      ...this.#settings.login.properties,
      sessionExpiry: sessionAction === 'keep' ? probeSessionSeconds : 0,
    };
    const login = { clientId, cleanStart: sessionAction === 'end', will: undefined, properties };
    const link = await this.#open(server, context, login, new LinkHistory());
    await link.close();
    return link.isSessionPresent;
  }

  async #open(
    server: BridgeServer,
    context: BridgeContext,
    loginOverrides: Partial<ClientLogin>,
    history: LinkHistory,
  ): Promise<MqttLink> {
    const settings = this.#settings;
    const name = loginOverrides.clientId ?? this.#idOf(context);
    const clientId = context.part === 0 ? name : `${name}-${context.part}`;
    const password = server.password === undefined ? undefined : textToBytes(server.password);
    const login = { ...settings.login, ...loginOverrides, clientId, user: server.username, password };
    const connection = await context.dial(server, server.tls === undefined ? 1883 : 8883);
    const link = new MqttLink(connection, { settings, context, login, history, group: name.replaceAll(/[/+#]/g, '-') });
    await link.opened;
    return link;
  }

  #idOf({ origin = '' }: BridgeContext): string {
    return this.#settings.clientId ?? `${this.#name}-${origin}`;
  }

  /**
   * Probes use a separate client id. If the servers are one cluster, the bridge's own id would take over the active
   * session.
   */
  #probeIdOf(context: BridgeContext): string {
    return this.#settings.probeClientId ?? `${this.#idOf(context)}-probe`;
  }

  #partOf({ part }: BridgeContext): Part {
    return (this.#parts[part] ??= { history: new LinkHistory(), lostLinks: 0 });
  }
}
