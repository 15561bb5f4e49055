import { unlessAborted } from '../../../base/abort-listener.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { noQuotas, type Payer } from '../../../cluster/access/machine/quotas.ts';
import { toTenantPayer } from '../../../cluster/access/tenant.ts';
import type { Resolved } from '../../../config/field.ts';
import { read } from '../../../config/read.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { requestDrainsOf } from '../../../host/node-modules.ts';
import { checkRunning } from '../../../host/running-node.ts';
import { CounterMetrics } from '../../../io/metrics/counter-metrics.ts';
import { loadOnce } from '../../../base/load-once.ts';
import type { DeviceLogin, DeviceRef } from '../api/device.ts';
import { type DeviceSession, type DeviceSessions, sessionOptions } from '../api/device-session.ts';
import { gatewayMetrics, toGatewayReadings } from '../api/gateway-metrics.ts';
import { gatewayLimits } from '../api/gateway-options.ts';
import { nameToRef, toName } from '../directory/device-name.ts';
import { loadSessionDeps } from './load-session-deps.ts';
import { ProgramClient, type ProgramDeps } from './program-session.ts';
import { type ClientKind, SessionHub } from './session-hub.ts';

type SessionOptions = Resolved<typeof sessionOptions>;

/** Creates `devices.connect`. Called once for each node. */
export function createExtension(node: HostNode): DeviceSessions['connect'] {
  const loadHub = loadOnce(() => startHub(node));
  return async (product, id, options) =>
    connect(node, loadHub, toName({ product, id }), sessionOptions.read('devices.connect', options));
}

async function connect(
  node: HostNode,
  loadHub: () => Promise<ProgramDeps>,
  name: string,
  options: SessionOptions,
): Promise<DeviceSession> {
  const device = nameToRef(name);
  const login = toLogin(device, options.login);
  checkRunning(node);
  const starting = loadHub();
  const deps = await (options.signal === undefined ? starting : unlessAborted(starting, options.signal));
  checkRunning(node);
  const client = new ProgramClient(deps, device, options, toPayer(node, name, options));
  if (client.tenant !== undefined) {
    const changed = node.parts.access.signalOfTenant(client.tenant);
    client.root.onEnd(changed.listen(({ why }) => client.root.end('kicked', why)));
  }
  return client.open(login, options);
}

function toLogin(device: DeviceRef, login: SessionOptions['login']): DeviceLogin {
  if (login === undefined) return { device };
  const { secret, token, verify } = login;
  if ([secret, token, verify].filter((proof) => proof !== undefined).length > 1) {
    throw new ClusterError('invalid-options', 'the login of devices.connect takes one of secret, token and verify');
  }
  if (verify !== undefined) return { device, verify };
  // A device that omits its secret is refused like one with a wrong secret.
  return token === undefined ? { device, secret: secret ?? '' } : { device, secret: token, secretName: 'accessToken' };
}

/** Throws `unauthorized` for a device whose tenant does not exist or is blocked. */
function toPayer(node: HostNode, device: string, { quotas }: SessionOptions): Payer {
  const payer = { owner: `session ${device}`, quotas: quotas ?? noQuotas };
  const name = findTenant(device);
  if (name === undefined) return payer;
  const tenant = node.parts.access.findTenant(name);
  if (tenant !== undefined && tenant.phase === undefined) return toTenantPayer(tenant, payer);
  throw new ClusterError('unauthorized', `the tenant of ${device} is ${tenant?.phase ?? 'not known'}`);
}

const programClients: ClientKind = {
  needsLogin: true,
  isBroker: false,
  hasOrdinaryTopics: false,
  // Each client has its own payer.
  payerOf: (owner) => ({ owner, quotas: noQuotas }),
  countsConnectionsAndMessages: true,
  prepareCommand: (command, request) => {
    const { client, device } = request.session;
    const session = client instanceof ProgramClient ? client.find(device) : undefined;
    if (session === undefined) throw new ClusterError('unavailable', 'the session of the device has ended');
    return session.prepareCommand(command, request);
  },
};

/** Starts the hub that all sessions of a node's program share. It stops with the node. */
async function startHub(node: HostNode): Promise<ProgramDeps> {
  const { parts } = node;
  // Stop hooks run in reverse order, so the rules that start with the node still get the last reports.
  await node.startup.whenReady();
  const deps = await loadSessionDeps(node);
  checkRunning(node);
  const labels = { transport: 'session', address: '' };
  const acknowledgements = gatewayMetrics.acknowledgementDuration.in(parts.metrics, { transport: labels.transport });
  // No option of a listener can raise this limit here, so it is high, and the timeout of each command decides.
  const hub = new SessionHub(
    { ...deps, acknowledgements },
    programClients,
    read(gatewayLimits, { commandTimeout: '1h' }),
  );
  const clients = new Set<ProgramClient>();
  const metrics = new CounterMetrics(parts, () => toGatewayReadings(hub.counters, labels));
  hub.inboxDeps.devices.start();
  requestDrainsOf(node).add((limitMs) => hub.drain(limitMs));
  parts.onStop('device sessions', async () => {
    await hub.stop(() => Promise.all(Array.from(clients, ({ root }) => root.stop())));
    metrics.stop();
  });
  return {
    ...hub.inboxDeps,
    random: deps.random,
    logger: deps.logger,
    clients,
    isNodeStopping: () => node.state !== 'running',
  };
}
