import { readField } from '../../../src/base/errors.ts';
import { call, connectRsocket, defineService, type RsocketServer } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import { rights } from './account-ways.ts';
import type { Site } from './site.ts';
import { defineWay, noBroker, noDevice, noEdge, paddings, tryEach, type Way } from './way.ts';

/** Says whether a call is answered. */
function mayCall(server: RsocketServer, service: string, method = 'who', input: unknown = {}): Promise<boolean> {
  const contract = defineService(service, { version: '1.0.0', methods: { [method]: call<unknown, unknown>() } });
  return Promise.resolve(server.client(contract)[method]?.(input)).then(
    () => true,
    (error: unknown) => {
      if (!/^(?:unauthorized|too-large)$/.test(String(readField(error, 'code')))) throw error;
      return false;
    },
  );
}

async function connectAs(site: Site, name: string, given: typeof rights): Promise<RsocketServer> {
  await site.putAccount(name, given);
  site.rsocketAnswer = { account: name };
  const server = await connectRsocket({ address: site.node.address });
  site.onEnd(() => server.stop());
  await mayCall(server, 'own');
  return server;
}

/** The row of an RSocket client of another library, for which the hook names an account. */
export const rsocketWay: Way = defineWay({
  enter: async (site, name) => ({ name, server: await connectAs(site, name, rights) }),
  rights: { call: ({ server }) => tryEach(['own', 'other'], (service) => mayCall(server, service)) },
  untried: {
    ...noBroker,
    ...noEdge,
    ...noDevice,
    'it only calls': ['publish', 'subscribe', 'receive', 'request', 'follow', 'append', 'start', 'view', 'manage'],
  },
  // It has no topics and devices. The services of the system are beyond every right.
  scope: async (_visitor, site) => {
    const server = await connectAs(site, site.nextName(), { ...rights, call: ['*'] });
    return [await mayCall(server, 'other'), await mayCall(server, 'scalebus.edge', 'position')];
  },
  quota: ({ server }) => tryEach(paddings, (text) => mayCall(server, 'own', 'who', text)),
  revoke: ({ name, server }, site) =>
    site.withinSecond(async () => {
      await site.deleteAccount(name);
      await eventually('the connection has ended', () => !server.up);
    }),
});
