import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import type { MqttClient } from 'mqtt';
import { parse } from 'yaml';
import { hasNamespaces, quote } from '../../scripts/gates/run-command.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { eventually } from '../integration/process-fixture.ts';
import { codeOf, RealBrokers } from '../integration/real-brokers.ts';
import { UserFolder } from '../package/user-folder.ts';
import { buildImage, type Image } from './deployment/image.ts';
import {
  createData,
  helm,
  isSelected,
  listKind,
  type Manifest,
  readData,
  renderChart,
  textToManifests,
} from './deployment/manifests.ts';
import { Pods } from './deployment/pods.ts';
import { type Container, password, passwordFile, Site } from './deployment/site.ts';
import { skipBecause, skipWithout } from './needs.ts';

interface ComposeFile {
  readonly secrets: Record<string, { readonly file: string }>;
  readonly services: Record<
    string,
    Record<'command' | 'secrets' | 'ports' | 'volumes', readonly string[]> & {
      readonly environment: Record<string, string>;
      readonly healthcheck: { readonly test: readonly string[] };
    }
  >;
}

/** Connects a device to the pod with this number. */
type Connect = (at: number) => Promise<MqttClient>;

const read = (path: string): string => readFileSync(path, 'utf8');
const login = { username: 'sensor', password } as const;
/** A silent node is removed after about 7 s, and without gossip to names after 28 s and more. The simulator compares the times exactly. */
const removalMaxMs = 20_000;

let image: Image;
let site: Site;

describe('the image of the Dockerfile', function deployments() {
  this.timeout(600_000);
  const real = new RealBrokers();
  let folder: UserFolder | undefined;
  let started: Pods | undefined;
  before(async function build() {
    if (!hasNamespaces()) skipBecause(this, 'containers need the namespaces of Linux, and root');
    skipWithout(this, ['sh', '-ec', 'curl --version; socat -V; openssl version']);
    folder = new UserFolder();
    image = await buildImage(folder);
  });
  after(() => folder?.remove());
  beforeEach(async () => {
    site = new Site(image);
    await site.open();
    site.folder.write('mqtt-passwords', passwordFile);
    site.folder.write('mqtt-acl.txt', read('deploy/mqtt-acl.txt'));
  });
  afterEach(() => {
    started?.close();
    return site.close();
  });

  it('runs as the services of Compose, and Prometheus scrapes them and fires an alert', async function compose() {
    skipWithout(this, ['prometheus', '--version']);
    const services = await startServices();
    await services[0]?.apply(readNamedBlock('docs/guide/monitoring.md', 'monitoring.yaml'));
    const query = await startPrometheus();
    const until = (text: string): Promise<void> => eventually(text, async () => (await query(text)).length > 0, 60_000);
    await until('count(scalebus_members == 3 and count_over_time(scalebus_members[1m]) > 1) == 3');
    const dashboard = read('deploy/grafana-dashboard.json')
      .replaceAll('$__rate_interval', '1m')
      .replaceAll('$job', 'scalebus')
      .replaceAll('$instance', '.*');
    const panels = await Promise.all(
      Array.from(dashboard.matchAll(/"expr":(".*?[^\\]")/g), ([, text = '']) => query(JSON.parse(text) as string)),
    );
    assert.deepEqual(
      panels.slice(0, 6).map(({ length }) => length > 0),
      [true, true, true, true, true, true],
    );
    assert.deepEqual(await query('ALERTS{alertstate="firing"}'), []);

    const connect = async (port: number, options = {}): Promise<MqttClient> =>
      real.connect(`mqtt://${await site.forward(`127.0.0.1:${port}`)}`, { ...login, ...options });
    const absent = await connect(1883, { protocolVersion: 4, clientId: 'absent', clean: false });
    await absent.subscribeAsync('meter/sensor/n', { qos: 1 });
    await absent.endAsync();
    const writer = await connect(1884);
    await assertOwnTopicsOnly(writer);
    await writer.endAsync();
    const flood = await connect(1884, { protocolVersion: 4 });
    await Promise.all(Array.from({ length: 1010 }, () => flood.publishAsync('meter/sensor/n', 'x', { qos: 1 })));
    await flood.endAsync();
    await until('ALERTS{alertname="ScalebusMqttDrops",alertstate="firing"}');
    await until('count(scalebus_secrets_encrypted == 1) == 3');
    await services[2]?.remove();
    await eventually(
      'the killed node is removed',
      async () => (await query('scalebus_members == 2')).length === 2,
      removalMaxMs,
    );
    await until('count(ALERTS{alertname=~"ScalebusNode(Down|Missing)"}) == 2');
  });

  async function startPods(
    manifests: readonly Manifest[],
    family: 'ipv4' | 'ipv6' = 'ipv4',
    ca?: string,
  ): Promise<{ pods: Pods; connect: Connect }> {
    const pods = new Pods(site, image, manifests, family);
    started = pods;
    const connect: Connect = async (at) => {
      const address = await site.forward(pods.addressOf(at, 'mqtt'));
      if (ca === undefined) return real.connect(`mqtt://${address}`, login);
      return real.connect(`mqtts://${address}`, { ...login, ca });
    };
    await pods.startAll();
    await waitForMetric(pods, [0, 1, 2], 'scalebus_secrets_encrypted{.*} 1');
    const device = await connect(1);
    await assertOwnTopicsOnly(device);
    await device.endAsync();
    return { pods, connect };
  }

  it('runs as the pods of kubernetes.yaml, and is updated while DNS caches old addresses for 30 s', async () => {
    const { pods, connect } = await startPods([
      ...(await typeKubectl()),
      ...textToManifests(read('deploy/kubernetes.yaml')),
    ]);
    await updatePods(pods, connect, 30_000);
  });

  it('starts as the pods of the chart, with the Secret of kubernetes.yaml', async function chart() {
    skipWithout(this, [helm, 'version']);
    const secrets = (await typeKubectl()).filter(({ kind }) => kind === 'Secret');
    await startPods([...secrets, ...(await renderChart('--set', 'existingSecret=scalebus'))]);
  });

  it('runs as the pods of the chart, with generated keys, TLS, IPv6 and a ServiceMonitor', async function values() {
    skipWithout(this, [helm, 'version']);
    site.folder.write('values.yaml', readNamedBlock('docs/guide/kubernetes.md', 'values.yaml'));
    const { path } = site.folder;
    const flags = [
      `--values=${path}/values.yaml`,
      `--set-file=mqtt.passwords=${path}/mqtt-passwords`,
      '--set=ipv6=true',
    ];
    const links = await createCertificate('DNS:scalebus-0,DNS:scalebus-1,DNS:scalebus-2');
    const clients = await createCertificate('IP:127.0.0.1');
    const secrets = [createData('Secret', 'scalebus-links', links), createData('Secret', 'scalebus-clients', clients)];
    const manifests = [...secrets, ...(await renderChart(...flags))];
    const { pods, connect } = await startPods(manifests, 'ipv6', clients['ca.crt']);
    await updatePods(pods, connect, 0);
    await failPods(pods);
    const device = await connect(1);
    await assertOwnTopicsOnly(device);
    await device.endAsync();

    const { selector, endpoints } = listKind(manifests, 'ServiceMonitor')[0]?.spec ?? assert.fail();
    const { scheme, port, path: page, basicAuth } = endpoints[0] ?? assert.fail();
    const user = [basicAuth.username, basicAuth.password].map(
      ({ name, key }) => readData(manifests, 'Secret', name)[key],
    );
    const address = pods.addressOf(1, port, ({ metadata }) => isSelected(selector.matchLabels, metadata?.labels));
    assert.match(await site.run(curl(`${scheme}://${address}${page}`, user.join(':'))), /^scalebus_members 2$/m);
  });

  it('runs as the systemd unit with the file of the guide, and reloads', () =>
    runUnit({}, /^mqtt /m, /^reloaded .*mqtt-passwords/m));

  // One process for each core would be too many on a large machine.
  it('runs as the systemd unit with several processes, which a reload replaces', () =>
    runUnit(
      { SCALEBUS_PROCESSES: '2' },
      /^mqtt .*^mqtt /ms,
      /^stopped Host-1\.example$.*^stopped Host-1\.example\.2$.*^mqtt /ms,
    ));

  /** Runs the unit on three machines. The patterns match the output after its start and after a reload. */
  async function runUnit(settings: Record<string, string>, ready: RegExp, reloaded: RegExp): Promise<void> {
    const unit = read('deploy/scalebus.service').replace('%S', '/var/lib');
    const words = (key: string): string[] => new RegExp(`^${key}=(.*)`, 'm').exec(unit)?.[1]?.split(' ') ?? [];
    const nodeFile = readNamedBlock('docs/guide/production.md', 'node.yaml');
    const startMachine = async (number: number): Promise<Container> => {
      const pairs = words('Environment').map(
        (pair) => pair.replace('%H', `Host-${number}.example`).split('=') as [string, string],
      );
      const own = { SCALEBUS_KEY: password, SCALEBUS_LISTEN: '', SCALEBUS_NODE: '10.0.0.1:7700', ...settings };
      const owner = { user: image.user, group: image.user, mode: words('StateDirectoryMode').join('') };
      const machine = await site.createContainer({
        env: { ...Object.fromEntries(pairs), ...own },
        files: {
          '/etc/scalebus/node.yaml': nodeFile.replaceAll(': 10.0.0.1', `: 10.0.0.${number}`),
          '/etc/scalebus/mqtt-passwords': passwordFile,
        },
        volumes: {
          [`/var/lib/${words('StateDirectory').join('')}`]: site.volume(`state-${number}`, owner),
          '/tmp': site.emptyFolder(),
        },
      });
      machine.start(words('ExecStart'));
      await machine.main.until(ready, 0, 120_000);
      return machine;
    };
    const [first] = await Promise.all([startMachine(1), startMachine(2), startMachine(3)]);
    await first.ask('registry put /a kept');
    await first.run(words('ExecReload').map((word) => word.replace('$MAINPID', String(first.mainPid))));
    await first.main.until(reloaded, 0, 240_000);
    assert.match(await first.ask('registry get /a'), /kept/);
    process.kill(first.mainPid, 'SIGTERM');
    assert.equal(await first.main.exit(Number(words('TimeoutStopSec')[0]) * 1000), 0);
  }
});

/** Replaces each pod while a device reports to another one. No report and no output of a rule may be lost or repeated. */
async function updatePods(pods: Pods, connect: Connect, dnsCacheMs: number): Promise<void> {
  await pods
    .get(0)
    .apply('kind: rule\nname: r\nfrom: /device/*/*/message/**\nselect: { out: value.properties.n }\nto: /out');
  await pods.get(0).ask('stream define all --topic /device/** --topic /out --copies 2');
  let sent = 0;
  for (const at of pods.ordinals.toReversed()) {
    const device = await connect((at + 1) % pods.ordinals.length);
    const closed = new Promise<unknown[]>((resolve) => {
      device.once('disconnect', ({ properties }) => resolve([`disconnected: ${properties?.reasonString}`]));
      device.once('close', () => resolve(['the connection was closed']));
    });
    const reports: Promise<unknown>[] = [];
    const report = (): unknown =>
      reports.push(codeOf(device.publishAsync('meter/sensor/report', `{"n":${(sent += 1)}}`, { qos: 1 })));
    const timer = setInterval(report, 20);
    try {
      await pods.stop(at);
      await pods.start(at, dnsCacheMs);
    } finally {
      clearInterval(timer);
    }
    const codes = new Set(await Promise.race([closed, Promise.all(reports)]));
    assert.deepEqual(codes, new Set([0]), `${[...codes].join()} while pod ${at} was replaced:\n${readLogs(pods)}`);
    await device.endAsync();
  }
  let records = '';
  const isRecorded = async (): Promise<boolean> => {
    records = await pods.get(0).ask('stream read all --from start --until-now --json');
    return records.includes(`"out":${sent}}`);
  };
  await eventually('the last output is recorded', isRecorded, 60_000);
  for (const found of [records.match(/"n":\d+/g), records.match(/"out":\d+/g)]) {
    assert.deepEqual([found?.length, new Set(found).size], [sent, sent], readLogs(pods));
  }
}

function readLogs(pods: Pods): string {
  return pods.ordinals.map((at) => `pod ${at}:\n${pods.get(at).main.errors}`).join('');
}

/** A pod that is cut off, a restart of all pods, and a pod that is killed. */
async function failPods(pods: Pods): Promise<void> {
  await waitForMetric(pods, [0, 1], 'scalebus_members 3');
  await pods.get(2).cutOff();
  await waitForMetric(pods, [0, 1], 'scalebus_members 2', removalMaxMs);

  await Promise.all(pods.ordinals.map((at) => pods.kill(at)));
  await pods.startAll();
  await waitForMetric(pods, [1, 2], 'scalebus_members 3');
  await pods.kill(0);
  await waitForMetric(pods, [1, 2], 'scalebus_members 2', removalMaxMs);
}

async function assertOwnTopicsOnly(device: MqttClient): Promise<void> {
  const notAuthorized = 0x87;
  const publish = (id: string): Promise<unknown> => codeOf(device.publishAsync(`meter/${id}/report`, '{}', { qos: 1 }));
  assert.deepEqual([await publish('sensor'), await publish('other')], [0, notAuthorized]);
  await assert.rejects(device.subscribeAsync('meter/other/command/+'));
}

async function waitForMetric(pods: Pods, ordinals: readonly number[], line: string, timeoutMs?: number): Promise<void> {
  const waits = ordinals.map((at) => {
    const user = pods.readEnv(at)['SCALEBUS_HTTP_USERS']?.replace('=', ':') ?? '';
    return site.until(`${curl(new URL('/metrics', pods.urlOf(at)).href, user)} | grep -qx ${quote(line)}`, timeoutMs);
  });
  await Promise.all(waits);
}

function curl(url: string, user: string): string {
  return `curl --silent --fail --insecure --user ${quote(user)} ${quote(url)}`;
}

/** The commands in the first comment of a file that begin with these words. */
function readCommands(text: string, start: string): readonly string[] {
  const lines = text.replaceAll('\\\n#', '').match(/(?<=^# {3}).*/gm) ?? [];
  return lines.filter((line) => line.startsWith(start));
}

/** Resolves with what the commands at the top of kubernetes.yaml create. */
function typeKubectl(): Promise<readonly Manifest[]> {
  const created = readCommands(read('deploy/kubernetes.yaml'), 'kubectl create').map(async (line) => {
    const words = (await site.run(line.replace('kubectl create', String.raw`printf '%s\n'`))).split('\n');
    const fields = words.flatMap((word) => {
      const [, from, key = '', value = key] = /^--from-(\w+)=([^=]+)(?:=(.*))?$/.exec(word) ?? [];
      return from === undefined ? [] : [[key, from === 'file' ? read(join(site.folder.path, value)) : value] as const];
    });
    const [kind, name = ''] = words[0] === 'secret' ? ['Secret', words[2]] : ['ConfigMap', words[1]];
    return createData(kind, name, Object.fromEntries(fields));
  });
  return Promise.all(created);
}

/** The fields of a Secret as cert-manager writes them. The certificate is its own authority. */
async function createCertificate(names: string): Promise<Record<'tls.crt' | 'tls.key' | 'ca.crt', string>> {
  const key = '-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout tls.key';
  const certificate = await site.run(`openssl req -x509 ${key} -subj /CN=test -addext subjectAltName=${names}`);
  return { 'tls.crt': certificate, 'ca.crt': certificate, 'tls.key': read(join(site.folder.path, 'tls.key')) };
}

async function startServices(): Promise<readonly Container[]> {
  const written = read('deploy/compose.yaml');
  await site.run(readCommands(written, 'printf').join('\n'));
  const given = parseEnv(read(join(site.folder.path, '.env')));
  const text = written.replaceAll(
    /\$\{(\w+):([?-])(.*?)\}/g,
    (_all, name: string, sign: string, rest: string) => given[name] ?? (sign === '-' ? `'${rest}'` : assert.fail(rest)),
  );
  const { services, secrets: declared } = parse(text, { merge: true }) as ComposeFile;
  const names = new Map<string, readonly string[]>();
  const owner = { user: image.dataOwner, group: image.dataOwner, mode: '755' };
  const started = Object.entries(services).map(async ([name, service]) => {
    const files = service.secrets.map(
      (one) => [`/run/secrets/${one}`, read(join(site.folder.path, declared[one]?.file ?? ''))] as const,
    );
    const volumes = service.volumes
      .map((one) => one.split(':'))
      .map(([volume = '', path = '']) => [path, site.volume(volume, owner)] as const);
    const container = await site.createContainer({
      env: service.environment,
      files: Object.fromEntries(files),
      volumes: { '/tmp': site.emptyFolder(), ...Object.fromEntries(volumes) },
    });
    // As in a network with both IP versions. The node listens on only one of these.
    site.setNames(names.set(name, [container.ipv6, container.ipv4]));
    for (const [host, published, port] of service.ports.map((one) => one.split(':'))) {
      site.start(`exec socat TCP-LISTEN:${published},bind=${host},fork TCP:${container.ipv4}:${port}`);
    }
    container.start([...image.entry, ...service.command]);
    await container.probe(`http://${container.ipv4}:7780/readyz`);
    await container.run(service.healthcheck.test.slice(1));
    return container;
  });
  return Promise.all(started);
}

/** Resolves with a function that returns the series of a query. */
async function startPrometheus(): Promise<(query: string) => Promise<readonly unknown[]>> {
  site.folder.write('prometheus.yaml', read('deploy/prometheus.yaml').replaceAll('15s', '1s'));
  site.folder.write('prometheus-alerts.yaml', read('deploy/prometheus-alerts.yaml'));
  site.folder.write('prometheus-password', `${password}\n`);
  const server = site.start('exec prometheus --config.file=prometheus.yaml --storage.tsdb.path=series');
  await eventually('Prometheus is ready', () => server.errors.includes('Server is ready'), 60_000);
  const address = await site.forward('127.0.0.1:9090');
  return async (query) => {
    const answer = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(query)}`);
    assert.ok(answer.ok, query);
    return ((await answer.json()) as { readonly data: { readonly result: readonly unknown[] } }).data.result;
  };
}
