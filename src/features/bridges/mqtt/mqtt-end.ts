import { textToBytes } from '../../../base/text.js';
import type { ClientLogin } from '../../../io/mqtt/machine/client/client-packets.js';
import type { BridgeConnector, BridgeContext, BridgeEnd, BridgePlan, BridgeServer } from '../api/bridge.js';
import { MqttLink } from './mqtt-link.js';
import { LinkHistory } from './mqtt-outbox.js';
import { type MqttSettings, readMqttSettings, selectRetained } from './mqtt-settings.js';

/** Another MQTT broker. */
export const mqttEnd: BridgeEnd = { configure };

/** A session of a probe that nobody ends is gone after this time, with MQTT 5. */
const probeSessionSeconds = 60;
/** A link may break by chance during one test of two servers. */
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
    // They share a client id, and a probe would end the session by which `endSession` tests whether two servers are one cluster.
    probesInTurn: true,
    test: (server, context) => client.test(server, context),
    selectRetained: (filters) => selectRetained(settings, filters),
  };
  if (settings.login.cleanStart || settings.subscriptions.length === 0) return connector;
  // A second connection with that id would replace the one in use.
  if (settings.clientId !== undefined && settings.clientId === settings.probeClientId) return connector;
  return { ...connector, endSession: (left, active, context) => client.endSession(left, active, context) };
}

/** What one part keeps from one connection to the next. */
interface Part {
  readonly history: LinkHistory;
  /** How often in a row the link in use has ended while `endSession` tested whether two servers are one cluster. */
  lostLinks: number;
}

/** The connections of one bridge. */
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
    await this.#visit(server, context, this.#probeIdOf(context), 'end');
  }

  /** The id of the bridge, and that of its probes, may have a session that the running bridge needs. */
  async test(server: BridgeServer, context: BridgeContext): Promise<undefined> {
    const { clientId } = this.#settings;
    const ownId = `${clientId ?? 'scalebus'}-${context.origin ?? 'test'}`;
    await this.#visit(server, context, ownId, 'end');
  }

  /** Servers of one cluster have one session, and that one is in use. */
  async endSession(left: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean> {
    const [ownId, probeId] = [this.#idOf(context), this.#probeIdOf(context)];
    if (this.#partOf(context).lostLinks >= lostLinksMax) return false;
    const isShared = await this.#shareSessions(left, active, context);
    // A session that was there may be the one in use, because some servers take the user for the client id.
    if (!isShared) await this.#visit(active, context, probeId, 'end');
    const keepsSessions = !isShared && (await this.#visit(left, context, probeId, 'keep'));
    await this.#visit(left, context, probeId, 'end');
    if (!keepsSessions) return false;
    const wasThere = await this.#visit(left, context, ownId, 'keep');
    await this.#visit(left, context, ownId, 'end');
    return wasThere;
  }

  /** Leaves a session of the probe at both servers. */
  async #shareSessions(left: BridgeServer, active: BridgeServer, context: BridgeContext): Promise<boolean> {
    const probeId = this.#probeIdOf(context);
    const reached = new Set<BridgeServer>();
    const dial: BridgeContext['dial'] = async (server, port) => {
      const connection = await context.dial(server, port);
      reached.add(server);
      return connection;
    };
    try {
      await this.#visit(left, { ...context, dial }, probeId, 'keep');
      return await this.#visit(active, context, probeId, 'keep');
    } finally {
      if (reached.size > 0) this.#checkLink(context);
    }
  }

  /** Some servers allow one connection for each login. The test would end each new link there. */
  #checkLink(context: BridgeContext): void {
    const part = this.#partOf(context);
    part.lostLinks = context.cancel.cancelled ? part.lostLinks + 1 : 0;
    if (part.lostLinks < lostLinksMax) return;
    context.logger.warn(
      'a server closes the connection of a bridge when a second one opens, so sessions at backup servers stay; set cleanStart if their old messages must not arrive',
      { bridge: this.#name },
    );
  }

  /** Connects without a will, and closes. Resolves with true if the server had a session to keep. */
  async #visit(server: BridgeServer, context: BridgeContext, clientId: string, fate: 'keep' | 'end'): Promise<boolean> {
    const properties = { ...this.#settings.login.properties, sessionExpiry: fate === 'keep' ? probeSessionSeconds : 0 };
    const login = { clientId, cleanStart: fate === 'end', will: undefined, properties };
    const link = await this.#open(server, context, login, new LinkHistory());
    await link.close();
    return link.isSessionPresent;
  }

  async #open(
    server: BridgeServer,
    context: BridgeContext,
    own: Partial<ClientLogin>,
    history: LinkHistory,
  ): Promise<MqttLink> {
    const settings = this.#settings;
    const name = own.clientId ?? this.#idOf(context);
    const clientId = context.part === 0 ? name : `${name}-${context.part}`;
    const password = server.password === undefined ? undefined : textToBytes(server.password);
    const login = { ...settings.login, ...own, clientId, user: server.username, password };
    const connection = await context.dial(server, server.tls === undefined ? 1883 : 8883);
    const link = new MqttLink(connection, { settings, context, login, history, group: name.replaceAll(/[/+#]/g, '-') });
    await link.opened;
    return link;
  }

  #idOf({ origin = '' }: BridgeContext): string {
    return this.#settings.clientId ?? `${this.#name}-${origin}`;
  }

  /** Its own client id, because the servers may be one cluster, which would end the session that is in use. */
  #probeIdOf(context: BridgeContext): string {
    return this.#settings.probeClientId ?? `${this.#idOf(context)}-probe`;
  }

  #partOf({ part }: BridgeContext): Part {
    return (this.#parts[part] ??= { history: new LinkHistory(), lostLinks: 0 });
  }
}
