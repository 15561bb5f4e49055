import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { connect, connectAsync, type IClientOptions } from 'mqtt';
import { startMosquitto } from '../../bench/harness/mosquitto.ts';
import { freePort } from '../../bench/harness/ports.ts';
import { checkContract, type Place } from '../features/bridges/contract/contract.ts';
import { EndRig } from '../features/bridges/connectors/connector-rig.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipWithout } from './needs.ts';

const common: IClientOptions = { protocolVersion: 5, reconnectPeriod: 0 };

/** The session that keeps the messages of a place until the test reads them. */
function sessionOf(place: Place): IClientOptions {
  return { ...common, clientId: place, clean: false, properties: { sessionExpiryInterval: 3600 } };
}

async function mayPublish(url: string): Promise<boolean> {
  const client = await connectAsync(url, common);
  const [result] = await Promise.allSettled([client.publishAsync('first/probe', '', { qos: 1 })]);
  await client.endAsync();
  return result.status === 'fulfilled';
}

async function readSession(url: string, place: Place): Promise<unknown[]> {
  const texts: string[] = [];
  const client = connect(url, sessionOf(place)).on('message', (_, payload) => texts.push(payload.toString()));
  await client.publishAsync(place, 'end', { qos: 1 });
  await eventually('the last message', () => texts.includes('end'));
  await client.endAsync();
  return texts.slice(0, -1).map((text) => JSON.parse(text) as unknown);
}

describe('a bridge to a real mosquitto', () => {
  const rig = new EndRig();
  before(function check() {
    skipWithout(this, ['sh', '-c', 'type mosquitto >&2']);
  });

  checkContract('mqtt', rig, async () => {
    const [folder, port] = [mkdtempSync(join(tmpdir(), 'scalebus-bridge-')), await freePort()];
    const url = `mqtt://127.0.0.1:${port}`;
    const rights = join(folder, 'rights');
    // Lines with `topic` do not count for a session that mosquitto has read from its disk.
    const allow = (right: string): void =>
      writeFileSync(rights, `pattern ${right} first/#\npattern readwrite second\n`);
    const lines = [
      `user ${userInfo().username}`,
      `acl_file ${rights}`,
      'persistence true',
      `persistence_location ${folder}/`,
    ];
    allow('readwrite');
    let server = await startMosquitto(folder, port, lines);
    rig.onEnd(() => rmSync(folder, { recursive: true }));
    rig.onEnd(() => server.kill('SIGKILL'));
    for (const place of ['first', 'second'] as const) {
      const client = await connectAsync(url, sessionOf(place));
      await client.subscribeAsync(place, { qos: 1 });
      await client.endAsync();
    }
    return {
      fields: { server: url },
      forward: (place) => ({ remote_topic: `{value.n < 0 ? 'forbidden' : '${place}'}` }),
      stored: (place) => readSession(url, place),
      poison: { n: -1 },
      async refuse(isRefusing) {
        allow(isRefusing ? 'read' : 'readwrite');
        server.kill('SIGHUP');
        await eventually('the new rights count', async () => (await mayPublish(url)) !== isRefusing);
      },
      refusal: /not authorized/,
      isPipelined: true,
      stall: (isStalled) => server.kill(isStalled ? 'SIGSTOP' : 'SIGCONT'),
      // mosquitto writes its sessions to the disk only when it shuts down gracefully.
      kill: () => server.kill('SIGTERM') && once(server, 'exit'),
      start: async () => (server = await startMosquitto(folder, port, lines)),
    };
  });
});
