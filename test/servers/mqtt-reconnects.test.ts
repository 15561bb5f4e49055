/** libmosquitto, Paho for Python and MQTT.js return by themselves when a broker turns them away or moves them. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import mqtt from 'mqtt';
import { generate } from 'mqtt-packet';
import { brokerContract } from '../../src/features/broker/operations.ts';
import { drain } from '../../src/host/operations-service/drain.ts';
import type { ClusterNode, MqttBrokerOptions } from '../../src/index.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { eventually } from '../integration/process-fixture.ts';
import { RealBrokers } from '../integration/real-brokers.ts';
import { skipWithout } from './needs.ts';

/** Debian installs Paho for its own Python. */
const python = '/usr/bin/python3';
const caFile = 'test/fixtures/tls/cluster-ca.pem';
const ca = readFileSync(caFile, 'utf8');
const tls = { cert: 'test/fixtures/tls/node-a.pem', key: 'test/fixtures/tls/node-a-key.pem' };

/** Each client has a listener of its own, whose counters thus tell what happened to it. */
const clients = (['mosquitto', 'paho', 'mqttjs'] as const).flatMap((library) =>
  ['mqtt', 'mqtts'].map((scheme) => ({ library, scheme, id: `${library}-${scheme}` })),
);
const listen = clients.map(({ scheme }) => `${scheme}://127.0.0.1:0`);
const allIds = clients.map(({ id }) => id);

/** Whether each of these listeners has counted one of the events. */
function haveCounted(node: ClusterNode, urls: readonly string[], events: RegExp): boolean {
  const lines = node.metricsText().split('\n');
  const counted = lines.filter((line) => events.test(line) && !line.endsWith(' 0'));
  return urls.every((url) => counted.some((line) => line.includes(`"${new URL(url).host}"`)));
}

describe('MQTT 5 clients of other projects, with and without TLS,', function suite() {
  this.timeout(120_000);
  const real = new RealBrokers();
  /** The clients that have logged in, and those that have given up, with their last words. */
  const admitted = new Set<string>();
  const ended = new Map<string, string>();
  const authenticate: NonNullable<MqttBrokerOptions['authenticate']> = ({ clientId }) => {
    admitted.add(clientId);
    return { kind: 'admitted' };
  };

  before(function needsClients() {
    skipWithout(this, ['sh', '-c', 'command -v mosquitto_sub']);
    skipWithout(this, [python, '-c', 'import paho.mqtt.client']);
  });
  beforeEach(() => {
    admitted.clear();
    ended.clear();
  });

  function run(id: string, command: string, args: readonly string[]): void {
    const child = spawn(command, args, { stdio: ['ignore', 'ignore', 'pipe'] });
    let errors = '';
    child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
    const closed = new Promise((resolve) => child.once('close', () => resolve(ended.set(id, errors))));
    real.onEnd(() => (child.kill('SIGKILL'), closed));
  }

  function startClients(urls: readonly string[]): void {
    for (const [at, { library, scheme, id }] of clients.entries()) {
      const url = urls[at] ?? assert.fail();
      const { port } = new URL(url);
      const caFiles = scheme === 'mqtts' ? [caFile] : [];
      if (library === 'paho') run(id, python, ['test/servers/paho_idle.py', id, port, ...caFiles]);
      else if (library === 'mosquitto') {
        const words = ['-V', '5', '-h', '127.0.0.1', '-p', port, '-i', id, '-t', 't'];
        run(id, 'mosquitto_sub', [...words, ...caFiles.flatMap((file) => ['--cafile', file])]);
      } else {
        // A refused connection is an error event, after which the library tries again.
        const client = mqtt.connect(url, { protocolVersion: 5, clientId: id, ca }).on('error', () => undefined);
        real.onEnd(() => client.endAsync(true));
      }
    }
  }

  async function assertAllLogIn(): Promise<void> {
    const isSettled = (id: string): boolean => admitted.has(id) || ended.has(id);
    await eventually('each client logs in or ends', () => allIds.every(isSettled), 60_000);
    assert.deepEqual([...ended], []);
  }

  it('get in after a storm of logins that outlasts connectTimeout', async () => {
    let isStorm = true;
    const { node, broker } = await real.start({
      listen: [...listen, '127.0.0.1:0'],
      tls,
      connectTimeoutMs: 2000,
      authenticate: (login) => (isStorm ? new Promise(() => undefined) : authenticate(login)),
    });
    real.onEnd(() => (isStorm = false));
    const port = Number(new URL(broker.urls.at(-1) ?? '').port);
    const dial = (clientId: string): void => {
      const socket = connect(port, '127.0.0.1').on('error', () => socket.destroy());
      socket.on('close', () => isStorm && dial(clientId));
      socket.resume().write(generate({ cmd: 'connect', clientId }));
    };
    // The fleet arrives gradually, so that the queue does not empty when its first members time out.
    let count = 0;
    const arrivals = setInterval(() => count < 400 && dial(`fleet-${(count += 1)}`), 4);
    real.onEnd(() => clearInterval(arrivals));
    await eventually('the fleet waits', () => count === 400, 60_000);
    startClients(broker.urls);
    const wereTurnedAway = (): boolean =>
      haveCounted(node, broker.urls.slice(0, -1), /connectTimeouts|handshakesFailed/);
    await eventually('each client is turned away', wereTurnedAway, 60_000);
    isStorm = false;
    await assertAllLogIn();
  });

  it('get in when a full listener has room again', async () => {
    const { node, broker } = await real.start({ listen, tls, clientsMax: 1, authenticate });
    const others = await Promise.all(broker.urls.map((url) => real.connect(url, { ca })));
    startClients(broker.urls);
    await eventually('each client is turned away', () => haveCounted(node, broker.urls, /overLimit/), 60_000);
    await Promise.all(others.map((other) => other.endAsync()));
    await assertAllLogIn();
  });

  it('return after the restart of the only broker', async () => {
    const { node, broker } = await real.start({ listen, tls, authenticate });
    const { urls } = broker;
    startClients(urls);
    await eventually('all are connected', () => broker.stats().clients === clients.length, 60_000);
    admitted.clear();
    await node.stop();
    await real.start({ listen: urls, tls, authenticate });
    await assertAllLogIn();
  });

  for (const isReferred of [false, true]) {
    for (const cause of ['stop', 'drain', 'rebalance'] as const) {
      const title = isReferred ? 'while the address of another broker is known' : 'while no other broker is known';
      it(`return after a ${cause} ${title}`, async () => {
        // A client is referred only to a listener with its own transport.
        const other = await real.start({ listen: isReferred ? listen : 'wss://127.0.0.1:0', tls });
        const { node, broker, url } = await real.start({ listen, tls, authenticate }, { seeds: [other.node.address] });
        const { urls } = broker;
        startClients(urls);
        await eventually('both brokers', () => node.rpc.instances('scalebus.mqtt').length === 2);
        await eventually('all are connected', () => broker.stats().clients === clients.length, 60_000);
        admitted.clear();
        if (cause === 'rebalance') {
          // The older half of the clients is moved.
          await Promise.all(Array.from({ length: 2 * clients.length }, () => real.connect(url)));
          const request = { waitMs: 2000, withWills: false };
          await hostOf(node).rpc.client(brokerContract).rebalance(request, { timeoutMs: 60_000 });
        } else {
          if (cause === 'drain') await drain(node, { waitMs: 60_000 });
          await node.stop();
          await real.start({ listen: urls, tls, authenticate });
        }
        await assertAllLogIn();
      });
    }
  }
});
