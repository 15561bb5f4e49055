import { textToBytes } from '../../../core/text.js';
import type { ClientLogin } from '../../../io/mqtt/machine/client/client-packets.js';
import type { BridgeConnector, BridgeContext, BridgeEnd, BridgePlan, BridgeServer } from '../api/bridge.js';
import { MqttLink } from './mqtt-link.js';
import { LinkHistory } from './mqtt-outbox.js';
import { readMqttSettings } from './mqtt-settings.js';

/** Another MQTT broker. */
export const mqttEnd: BridgeEnd = { configure };

function configure(plan: BridgePlan): BridgeConnector {
  const settings = readMqttSettings(plan);
  if (plan.urls.some((url) => url.includes(','))) {
    throw plan.settings.fault('server', 'give one host, and the others in backupServer');
  }
  const histories: LinkHistory[] = [];
  const nameOf = ({ origin = '' }: BridgeContext): string => settings.clientId ?? `${plan.name}-${origin}`;
  const open = async (
    server: BridgeServer,
    context: BridgeContext,
    own: Partial<ClientLogin>,
    history: LinkHistory,
  ): Promise<MqttLink> => {
    const name = own.clientId ?? nameOf(context);
    const clientId = context.part === 0 ? name : `${name}-${context.part}`;
    const password = server.password === undefined ? undefined : textToBytes(server.password);
    const login = { ...settings.login, ...own, clientId, user: server.username, password };
    const connection = await context.dial(server, server.tls === undefined ? 1883 : 8883);
    const link = new MqttLink(connection, { settings, context, login, history, group: name.replaceAll(/[/+#]/g, '-') });
    await link.opened;
    return link;
  };
  return {
    connect: (server, context) => open(server, context, {}, (histories[context.part] ??= new LinkHistory())),
    probe: async (server, context) => {
      // Its own client id, because the servers may be one cluster, which would end the session that is in use.
      const clientId = settings.probeClientId ?? `${nameOf(context)}-probe`;
      const properties = { ...settings.login.properties, sessionExpiry: 0 };
      const link = await open(
        server,
        context,
        { clientId, cleanStart: true, will: undefined, properties },
        new LinkHistory(),
      );
      await link.close();
    },
  };
}
