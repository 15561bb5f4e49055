import { textToBytes } from '../../../base/text.ts';
import type { ClientLogin } from '../../../io/mqtt/machine/client/client-packets.ts';
import type { BridgeConnector, BridgeContext, BridgeEnd, BridgePlan, BridgeServer } from '../api/bridge.ts';
import { MqttLink } from './mqtt-link.ts';
import { LinkHistory } from './mqtt-outbox.ts';
import { type MqttSettings, readMqttSettings, selectRetained } from './mqtt-settings.ts';

/**
 * The bridge connector for a remote MQTT broker. Besides the main connection, it opens short ones for three purposes:
 * - `probe` checks whether a preferred server is back.
 * - `test` implements `scalebus bridge test`.
 * - `endSession` removes the persistent session on a backup server that the bridge has left, which would otherwise keep
 *   collecting messages. Two servers may be nodes of one broker cluster and share that session, which must then stay.
 *   So it first runs a *sharing check*: it creates a session on one server, and looks for it on the other.
 */
export const mqttConnector: BridgeEnd = { configure };

/** Session expiry of a probe in MQTT 5, in case the probe never removes its session. */
const probeSessionSeconds = 60;
/**
 * Some servers allow only one connection per login, so that the sharing check closes the bridge's main connection.
 * After this has happened in this many consecutive checks, `endSession` does nothing any more. A single loss may be a
 * coincidence.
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
    // Run probes and `endSession` one at a time. They use the same client id, so a concurrent probe would remove the
    // session that the sharing check looks for.
    probesInTurn: true,
    test: (server, context) => client.test(server, context),
    selectRetained: (filters) => selectRetained(settings, filters),
  };
  if (settings.login.cleanStart || settings.subscriptions.length === 0) return connector;
  // If the user has given probes the bridge's own client id, the sharing check would take over the main connection.
  if (settings.clientId !== undefined && settings.clientId === settings.probeClientId) return connector;
  return { ...connector, endSession: (left, active, context) => client.endSession(left, active, context) };
}

/**
 * State that outlives a connection, for one part of the bridge. A part is one of its parallel queues, with its own
 * connection.
 */
interface PartState {
  readonly history: LinkHistory;
  /** Number of consecutive sharing checks during which the main connection was lost. */
  lostLinks: number;
}

/** Opens the connections of one bridge. */
class MqttClient {
  readonly #name: string;
  readonly #settings: MqttSettings;
  readonly #partStates: PartState[] = [];

  constructor(name: string, settings: MqttSettings) {
    this.#name = name;
    this.#settings = settings;
  }

  connect(server: BridgeServer, context: BridgeContext): Promise<MqttLink> {
    return this.#open(server, context, {}, this.#partStateOf(context).history);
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
   * Removes the bridge's session on the backup server `oldServer`, and resolves with true if there was one. Does not
   * remove it if `oldServer` shares its sessions with `active`, the server now in use.
   */
  async endSession(oldServer: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean> {
    const [bridgeClientId, probeId] = [this.#idOf(context), this.#probeIdOf(context)];
    if (this.#partStateOf(context).lostLinks >= lostLinksMax) return false;
    const isShared = await this.#testSharedSessions(oldServer, active, context);
    // Clean up the session that the check has created on `active`. If the check found a session there, leave it: some
    // servers use the user name as the client id, so it may be the bridge's real session.
    if (!isShared) await this.#connectAndClose(active, context, probeId, 'end');
    // Reconnect to see whether `oldServer` has kept the session from the check. If not, it keeps no sessions at all,
    // and the bridge has none there.
    const keepsSessions = !isShared && (await this.#connectAndClose(oldServer, context, probeId, 'keep'));
    await this.#connectAndClose(oldServer, context, probeId, 'end');
    if (!keepsSessions) return false;
    // A clean start does not report whether a session existed, so first resume the session, and then remove it.
    const hadSession = await this.#connectAndClose(oldServer, context, bridgeClientId, 'keep');
    await this.#connectAndClose(oldServer, context, bridgeClientId, 'end');
    return hadSession;
  }

  /**
   * The sharing check: creates a session under the probe's client id on `oldServer`, and resolves with true if `active`
   * has it too. Leaves that session on both servers.
   */
  async #testSharedSessions(oldServer: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean> {
    const probeId = this.#probeIdOf(context);
    const reached = new Set<BridgeServer>();
    const dial: BridgeContext['dial'] = async (server, port) => {
      const connection = await context.dial(server, port);
      reached.add(server);
      return connection;
    };
    try {
      await this.#connectAndClose(oldServer, { ...context, dial }, probeId, 'keep');
      return await this.#connectAndClose(active, context, probeId, 'keep');
    } finally {
      if (reached.size > 0) this.#recordTestOutcome(context);
    }
  }

  /**
   * Records whether the main connection was lost during the sharing check, which cancels `context.cancel`. Warns when
   * `lostLinksMax` is reached.
   */
  #recordTestOutcome(context: BridgeContext): void {
    const part = this.#partStateOf(context);
    part.lostLinks = context.cancel.cancelled ? part.lostLinks + 1 : 0;
    if (part.lostLinks < lostLinksMax) return;
    context.logger.warn(
      'a server closes the connection of a bridge when a second one opens, so sessions at backup servers stay; set cleanStart if their old messages must not arrive',
      { bridge: this.#name },
    );
  }

  /**
   * Connects without a will, and disconnects. `sessionAction` says whether the session is kept or removed. Resolves
   * with the server's Session Present flag.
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

  #partStateOf({ part }: BridgeContext): PartState {
    return (this.#partStates[part] ??= { history: new LinkHistory(), lostLinks: 0 });
  }
}
