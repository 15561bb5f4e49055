/** Three nodes behind nginx and HAProxy, with the configurations of the reference. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectAsync, type MqttClient } from 'mqtt';
import { freePort } from '../../bench/harness/ports.ts';
import { readField } from '../../src/base/errors.ts';
import { addReadinessCheck } from '../../src/host/readiness.ts';
import { type ClusterNode, createConsole, createMqttBroker, createNode, type MqttBroker } from '../../src/index.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { eventually, Program } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { skipBecause, skipWithout } from './needs.ts';

const hosts = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
const balancer = '127.0.0.100';
const headers = { authorization: `Basic ${btoa('anna:sailing')}` };
const streamModule = '/usr/lib/nginx/modules/ngx_stream_module.so';

/** Only the paths that belong to root are replaced. */
const proxies = {
  haproxy: { needs: 'command -v haproxy', adapt: (text: string) => text, command: 'haproxy -db -f config' },
  nginx: {
    needs: `command -v nginx && test -f ${streamModule}`,
    adapt: (text: string) => {
      const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
      return text.replace('http {', `http { access_log off; ${folders.join(' ')}`);
    },
    command: `nginx -p "$PWD" -c config -e stderr -g 'daemon off; pid pid;'`,
  },
};
type ProxyName = keyof typeof proxies;

/** The nodes of the reference on loopback addresses, and their proxies. */
class Site {
  readonly nodes = new Map<string, ClusterNode>();
  readonly brokers = new Map<string, MqttBroker>();
  readonly #folder = mkdtempSync(join(tmpdir(), 'scalebus-proxies-'));
  readonly #proxies: Program[] = [];
  #ports = { cluster: 0, mqtt: 0, http: 0 };

  async start(): Promise<void> {
    this.#ports = { cluster: await freePort(), mqtt: await freePort(), http: await freePort() };
    await Promise.all(hosts.map((host) => this.startNode(host)));
  }

  /** Resolves when `/readyz` answers 200. */
  async startNode(host: string): Promise<void> {
    const { cluster, mqtt, http } = this.#ports;
    const voters = hosts.map((one) => `${one}:${cluster}`);
    const node = createNode({
      name: `n${hosts.indexOf(host)}`,
      host,
      port: cluster,
      seeds: voters,
      registry: { voters },
      copies: 3,
      data: join(this.#folder, host),
      joinTimeoutMs,
      logger: false,
    });
    this.nodes.set(host, node);
    await node.start();
    await createConsole(node, { listen: `${host}:${http}`, users: { anna: 'sailing' } }).start();
    // Linux sends from this address to all of loopback.
    const listen = [{ url: `${host}:${mqtt}`, proxyProtocol: ['127.0.0.1'] }];
    const broker = createMqttBroker(node, { listen, devices: true, insecure: true });
    this.brokers.set(host, broker);
    await broker.start();
    await eventually(`${host} is ready`, async () => (await fetch(`http://${host}:${http}/readyz`)).ok, 60_000);
  }

  /** Resolves with the addresses for clients, once the proxy passes on requests. */
  async startProxy(name: ProxyName): Promise<{ readonly mqtt: string; readonly http: string }> {
    const [mqtt, http] = [`${balancer}:${await freePort()}`, `${balancer}:${await freePort()}`];
    const text = readNamedBlock('docs/guide/load-balancer.md', name)
      .replaceAll('10.0.0.100:1883', mqtt)
      .replaceAll('10.0.0.100:80', http)
      .replaceAll(/(10\.0\.0\.\d:|port )(1883|7780)/g, (_, before: string, port: string) => {
        return before.replace('10.', '127.') + String(port === '1883' ? this.#ports.mqtt : this.#ports.http);
      });
    const cwd = mkdtempSync(join(this.#folder, name));
    writeFileSync(join(cwd, 'config'), `${proxies[name].adapt(text)}\n`);
    const proxy = new Program(name, [`exec ${proxies[name].command}`], { terminal: true, cwd });
    this.#proxies.push(proxy);
    await eventually(`${name} answers`, async () => {
      assert.ok(proxy.isRunning, proxy.errors);
      const [answer] = await Promise.allSettled([fetch(`http://${http}/readyz`)]);
      return answer.status === 'fulfilled' && answer.value.ok;
    });
    return { mqtt: `mqtt://${mqtt}`, http: `http://${http}` };
  }

  get proxyOutput(): string {
    return this.#proxies.map(({ errors }) => errors).join('\n');
  }

  async stop(): Promise<void> {
    for (const proxy of this.#proxies) if (proxy.isRunning) proxy.kill('SIGKILL');
    await Promise.all([
      ...this.#proxies.map((proxy) => proxy.exit()),
      ...[...this.nodes.values()].map((node) => node.stop()),
    ]);
    rmSync(this.#folder, { recursive: true });
  }
}

/** A device that sends its next report when the last one is acknowledged. Its library connects again by itself, and repeats the report. */
class Device {
  readonly acknowledged: string[] = [];
  reconnects = 0;
  readonly #client: MqttClient;
  readonly #id: string;
  #timer: NodeJS.Timeout | undefined;

  constructor(client: MqttClient, id: string) {
    [this.#client, this.#id] = [client, id];
    client.on('connect', () => (this.reconnects += 1));
    // A stopping node resets or refuses connections.
    client.on('error', () => undefined);
    this.#report();
  }

  async stop(): Promise<void> {
    clearTimeout(this.#timer);
    await this.#client.endAsync(true);
  }

  #report(): void {
    const mark = `${this.#id}/${this.acknowledged.length}`;
    this.#client.publish(`boiler/${this.#id}/report`, JSON.stringify({ mark }), { qos: 1 }, (error) => {
      if (this.#client.disconnecting) return;
      if (!error) this.acknowledged.push(mark);
      this.#timer = setTimeout(() => this.#report(), 50);
    });
  }
}

describe('three nodes behind a load balancer', function balanced() {
  this.timeout(400_000);
  const devices: Device[] = [];
  let site: Site | undefined;
  afterEach(async () => {
    await Promise.all(devices.splice(0).map((device) => device.stop()));
    await site?.stop();
    site = undefined;
  });

  for (const name of ['haproxy', 'nginx'] as const) {
    it(`lose no acknowledged report in a rolling restart behind ${name}`, async function restart() {
      skipWithout(this, ['sh', '-c', proxies[name].needs]);
      const { nodes } = (site = new Site());
      await site.start();
      const anyNode = (): ClusterNode => [...nodes.values()][0] ?? assert.fail('no node');
      await anyNode().streams.define('reports', { topics: ['/device/*/*/message/property/report'] });
      const { mqtt } = await site.startProxy(name);
      for (const clientId of ['a', 'b', 'c', 'd', 'e', 'f']) {
        const options = { clientId, clean: clientId < 'd', reconnectPeriod: 200, reconnectOnConnackError: true };
        devices.push(new Device(await connectAsync(mqtt, options), clientId));
      }
      const untilWell = async (): Promise<void> => {
        const before = devices.map(({ acknowledged }) => acknowledged.length);
        const haveReported = (): boolean => devices.every((one, at) => one.acknowledged.length > (before[at] ?? 0) + 5);
        await eventually('all devices report', haveReported, 60_000);
        const isWell = async (): Promise<boolean> =>
          (await anyNode().resources.status()).filter(({ state, concerns }) => state === 'ready' && !concerns)
            .length === 3;
        await eventually('the status has no concern', isWell, 60_000);
      };
      for (const host of hosts) {
        await untilWell();
        await nodes.get(host)?.stop();
        await site.startNode(host);
      }
      await untilWell();
      assert.ok(
        devices.every(({ reconnects }) => reconnects > 0),
        'each device has lost its node',
      );
      const acknowledged = devices.flatMap((device) => device.acknowledged);
      const stored = new Set<unknown>();
      for await (const { value } of (await anyNode().streams.open('reports')).read({ from: 'start', untilNow: true })) {
        stored.add(readField(readField(value, 'properties'), 'mark'));
      }
      assert.deepEqual(
        acknowledged.filter((mark) => !stored.has(mark)),
        [],
      );
    });
  }

  it('get no client from HAProxy while they are not ready, such as when partitioned', async function unready() {
    skipWithout(this, ['sh', '-c', proxies.haproxy.needs]);
    const { nodes, brokers } = (site = new Site());
    await site.start();
    const { mqtt } = await site.startProxy('haproxy');
    const [host = ''] = hosts;
    const getsClients = async (): Promise<boolean> => {
      const clients = await Promise.all([...hosts, ...hosts].map(() => connectAsync(mqtt)));
      const count = brokers.get(host)?.stats().clients;
      await Promise.all(clients.map((client) => client.endAsync()));
      return count !== 0;
    };
    await eventually('the node gets clients', getsClients);
    // Its port stays open, so only `/readyz` can tell.
    const end = addReadinessCheck((nodes.get(host) ?? assert.fail()).startup, () => 'cut off');
    await eventually('the node gets no client', async () => !(await getsClients()), 60_000);
    end();
    await eventually('the node gets clients again', getsClients, 60_000);
  });

  it('serve the console behind HAProxy when none of them is ready', async function noneReady() {
    skipWithout(this, ['sh', '-c', proxies.haproxy.needs]);
    const { nodes } = (site = new Site());
    await site.start();
    const { http } = await site.startProxy('haproxy');
    for (const { startup } of nodes.values()) addReadinessCheck(startup, () => 'full disks');
    await eventually(
      'HAProxy finds no ready node',
      () => site?.proxyOutput.includes("'console' has no server") === true,
      60_000,
    );
    assert.equal((await fetch(`${http}/api/streams`, { headers })).status, 200);
  });

  it('keep an idle streaming response open for three minutes behind each proxy', async function quiet() {
    if (process.env['SCALEBUS_LONG'] !== '1') skipBecause(this, 'it waits three minutes; set SCALEBUS_LONG=1');
    skipWithout(this, ['sh', '-c', `${proxies.haproxy.needs} && ${proxies.nginx.needs}`]);
    const started = (site = new Site());
    await started.start();
    const follow = async (name: ProxyName): Promise<void> => {
      const { http, mqtt } = await started.startProxy(name);
      const { body } = await fetch(`${http}/api/devices/live?product=${name}`, { headers });
      const endMs = performance.now() + 180_000;
      let text = '';
      let hasReported = false;
      // Each heartbeat is a chunk, so the loop needs no timer of its own.
      for await (const chunk of body ?? []) {
        text += Buffer.from(chunk).toString();
        if (text.includes('latecomer')) return;
        if (hasReported || performance.now() < endMs) continue;
        hasReported = true;
        const client = await connectAsync(mqtt, { clientId: name });
        await client.publishAsync(`${name}/latecomer/report`, '{"level":1}', { qos: 1 });
        await client.endAsync();
      }
      assert.fail(`${name} has ended the answer: ${text}`);
    };
    await Promise.all([follow('haproxy'), follow('nginx')]);
  });
});
