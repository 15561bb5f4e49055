import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { generate, parse } from 'coap-packet';
import { WebSocket } from 'ws';
import {
  createMqttGateway,
  defineDeviceProtocol,
  type DeviceListenerOptions,
  startListener,
} from '../../../src/index.ts';
import { key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { codeOf } from '../real-brokers.ts';
import { modemWay } from './modem-way.ts';
import { pem, type Site } from './site.ts';
import { defineWay, onlyDevices, quotas, tryInOrder, trySizes, type Way } from './way.ts';

/** A client that has logged in as `boiler/NAME`. */
interface Device {
  /** Reports for `boiler/ID`, with a text as the property `pad`. */
  readonly report: (id: string, pad?: string) => unknown;
  /** The node has closed its connection, or refuses its requests. */
  readonly isLockedOut: () => boolean | Promise<boolean>;
}

function createWay(logIn: (site: Site, user: string) => Promise<Device>): Way {
  return defineWay({
    enter: async (site, name) => {
      await site.node.devices.put(`boiler/${name}`, { secrets: { password: key } });
      return { name, ...(await logIn(site, `boiler/${name}`)) };
    },
    rights: { speak: trySpeak },
    untried: onlyDevices,
    scope: 'a login is one device',
    quota: ({ name, report }, site) => trySizes(site, `/device/boiler/${name}/message/**`, (pad) => report(name, pad)),
    revoke: async (device, site) => {
      await trySpeak(device, site);
      await site.withinSecond(async () => {
        await site.node.devices.put(`boiler/${device.name}`, { secrets: { password: 'another' } });
        await eventually('the old password is worthless', device.isLockedOut);
      });
    },
  });
}

function trySpeak({ name, report }: Device & { readonly name: string }, site: Site): Promise<boolean[]> {
  const topicOf = (id: string): string => `/device/boiler/${id}/message/property/report`;
  return tryInOrder(
    [topicOf(name), topicOf(`${name}-other`)],
    (topic) => report(topic.split('/')[3] ?? ''),
    site.published,
  );
}

async function listen(site: Site, scheme: string, options: DeviceListenerOptions): Promise<number> {
  const listener = await startListener(site.node, { listen: `${scheme}://127.0.0.1:0`, quotas, ...options });
  site.onEnd(() => listener.stop());
  return Number(listener.address.split(':').at(-1));
}

/** `ID SECRET` logs in, and `ID` or `ID=PAD` reports. */
const protocol = defineDeviceProtocol({
  product: 'boiler',
  needsLogin: true,
  frame: { delimiter: '\n' },
  decode: (_frame, { text }) => {
    const [device = '', secret] = text.trim().split(/ (.*)/);
    const [id = '', pad = ''] = device.split('=');
    return secret === undefined ? { device: id, properties: { pad } } : { device, login: { secret } };
  },
});

const loginOf = (user: string): string => `${user.slice('boiler/'.length)} ${key}\n`;
const headersOf = (user: string): Record<string, string> => ({ authorization: `Basic ${btoa(`${user}:${key}`)}` });

/** The row of `createMqttGateway`. */
export const gatewayWay: Way = createWay(async (site, username) => {
  const { node } = site;
  const gateway = createMqttGateway(node, {
    listen: '127.0.0.1:0',
    quotas,
    authenticate: (attempt) => node.devices.authenticate(attempt),
  });
  await gateway.start();
  const client = await site.connect({ username }, `mqtt://${gateway.address}`);
  return {
    report: (id, pad) => codeOf(client.publishAsync(`boiler/${id}/report`, JSON.stringify({ pad }), { qos: 1 })),
    isLockedOut: () => !client.connected,
  };
});

/** The row of a listener with `authenticate: certificate`. The certificate names `boiler/certified`. */
export const certificateWay: Way = defineWay({
  enter: async (site) => {
    const name = 'certified';
    await site.node.devices.put(`boiler/${name}`, { secrets: { password: key } });
    const tls = { cert: pem('node-a'), key: pem('node-a-key'), ca: pem('boiler') };
    const port = await listen(site, 'tls', { tls, authenticate: 'certificate' });
    const identity = { cert: pem('boiler'), key: pem('boiler-key'), ca: pem('cluster-ca') };
    const socket = connectTls({ host: '127.0.0.1', port, ...identity }).resume();
    site.onEnd(() => socket.destroy());
    const report = (id: string, pad = ''): unknown => socket.write(`boiler/${id}/report ${JSON.stringify({ pad })}\n`);
    return { name, report, isLockedOut: () => socket.closed };
  },
  rights: { speak: trySpeak },
  untried: onlyDevices,
  scope: 'a login is one device',
  quota: ({ name, report }, site) => trySizes(site, `/device/boiler/${name}/message/**`, (pad) => report(name, pad)),
  revoke: async ({ name, report, isLockedOut }, site) => {
    await trySizes(site, `/device/boiler/${name}/message/**`, (pad) => report(name, pad));
    await site.withinSecond(async () => {
      await site.node.devices.put(`boiler/${name}`, { secrets: { password: 'another' } });
      await eventually('the connection has ended', isLockedOut);
    });
  },
});

const dials = 'the node dials, so nobody logs in';

/** A row for each kind of listener. */
export const listenerWays: Readonly<Record<string, Way | string>> = {
  tcp: createWay(async (site, user) => {
    const socket = connect(await listen(site, 'tcp', { protocol }), '127.0.0.1').resume();
    site.onEnd(() => socket.destroy());
    socket.write(loginOf(user));
    return { report: (id, pad = '') => socket.write(`${id}=${pad}\n`), isLockedOut: () => socket.closed };
  }),
  udp: createWay(async (site, user) => {
    const port = await listen(site, 'udp', { protocol });
    const socket = createSocket('udp4');
    site.onEnd(() => socket.close());
    const send = (text: string): void => socket.send(text, port, '127.0.0.1');
    const reports = (): number => site.published.filter((topic) => topic.startsWith(`/device/${user}/message`)).length;
    send(loginOf(user));
    return {
      report: (id, pad = '') => send(`${id}=${pad}`),
      // Nothing answers a datagram, so a second device shows that the report before its own has been handled.
      isLockedOut: async () => {
        const [before, witness] = [reports(), site.nextName()];
        await site.node.devices.put(`boiler/${witness}`, { secrets: { password: key } });
        send(user.slice('boiler/'.length));
        await eventually('the witness is online', () => {
          send(loginOf(`boiler/${witness}`));
          return site.published.includes(`/device/boiler/${witness}/online`);
        });
        return reports() === before;
      },
    };
  }),
  ws: createWay(async (site, user) => {
    const port = await listen(site, 'ws', { authenticate: 'directory' });
    const socket = new WebSocket(`ws://127.0.0.1:${port}`, { headers: headersOf(user) });
    site.onEnd(() => socket.terminate());
    await once(socket, 'open');
    return {
      report: (id, pad) => socket.send(`boiler/${id}/report ${JSON.stringify({ pad })}`),
      isLockedOut: () => socket.readyState === socket.CLOSED,
    };
  }),
  http: createWay(async (site, user) => {
    const port = await listen(site, 'http', { authenticate: 'directory' });
    const post = async (device: string, pad?: string): Promise<number> => {
      const answer = await fetch(`http://127.0.0.1:${port}/${device}/report`, {
        method: 'POST',
        headers: headersOf(user),
        body: JSON.stringify({ pad }),
      });
      await answer.text();
      return answer.status;
    };
    return { report: (id, pad) => post(`boiler/${id}`, pad), isLockedOut: async () => (await post(user)) === 401 };
  }),
  coap: createWay(async (site, user) => {
    const port = await listen(site, 'coap', { authenticate: 'directory' });
    const socket = createSocket('udp4');
    site.onEnd(() => socket.close());
    let messageId = 0;
    const post = (device: string, pad?: string): Promise<string> => {
      const options = [
        ...`${device}/report`.split('/').map((text) => ({ name: 'Uri-Path', value: Buffer.from(text) })),
        ...[`user=${user}`, `password=${key}`].map((text) => ({ name: 'Uri-Query', value: Buffer.from(text) })),
      ];
      messageId += 1;
      socket.send(
        generate({ code: 'POST', messageId, options, payload: Buffer.from(JSON.stringify({ pad })) }),
        port,
        '127.0.0.1',
      );
      return new Promise((resolve) => socket.once('message', (bytes) => resolve(parse(bytes).code)));
    };
    return { report: (id, pad) => post(`boiler/${id}`, pad), isLockedOut: async () => (await post(user)) === '4.01' };
  }),
  'tcp-client': dials,
  modbus: dials,
  serial: 'the node opens the line, so nobody logs in',
  modems: modemWay,
  'mqtt-client': dials,
};
