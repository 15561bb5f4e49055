import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { StatefulSet } from 'kubernetes-models/apps/v1/StatefulSet';
import { PodDisruptionBudget } from 'kubernetes-models/policy/v1/PodDisruptionBudget';
import { ConfigMap } from 'kubernetes-models/v1/ConfigMap';
import type { IContainer } from 'kubernetes-models/v1/Container';
import { Secret } from 'kubernetes-models/v1/Secret';
import { Service } from 'kubernetes-models/v1/Service';
import { parse } from 'yaml';
import { resolveNodeConfig } from '../../src/cli/node-config.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { RealBrokers } from '../integration/real-brokers.ts';
import {
  helm,
  imageFlag,
  listKind,
  type Manifest,
  readData,
  renderChart,
  textToManifests,
} from './deployment/manifests.ts';
import { skipWithout } from './needs.ts';

const read = (path: string): string => readFileSync(path, 'utf8');
const run = (program: string, ...words: readonly string[]): string =>
  execFileSync(program, words, { encoding: 'utf8' });

const containerOf = (manifests: readonly Manifest[]): IContainer | undefined =>
  listKind(manifests, 'StatefulSet')[0]?.spec?.template.spec?.containers[0];

describe('the Helm chart', function chart() {
  this.timeout(60_000);
  const real = new RealBrokers();
  const guideValues = (): string =>
    `--values=${real.file('values.yaml', readNamedBlock('docs/guide/kubernetes.md', 'values.yaml'))}`;
  const listenerValues = (): string =>
    `--values=${real.file('listeners.yaml', readNamedBlock('docs/guide/kubernetes.md', 'listeners.yaml'))}`;
  before(function needs() {
    skipWithout(this, [helm, 'version']);
  });

  it('passes helm lint and follows the schemas of Kubernetes, also with the values of the guide', async () => {
    for (const flags of [[], [guideValues(), listenerValues()]]) {
      run(helm, 'lint', '--strict', 'deploy', imageFlag, ...flags);
      const manifests = await renderChart(...flags);
      for (const Model of [ConfigMap, Secret, Service, PodDisruptionBudget, StatefulSet]) {
        const ofKind = manifests.filter(({ kind }) => kind === Model.kind);
        assert.ok(ofKind.length > 0, Model.kind);
        for (const manifest of ofKind) {
          const model = new Model(manifest);
          model.validate();
          assert.deepEqual(model.toJSON(), manifest);
        }
      }
    }
  });

  it('has the version of the package, and the generated alerts', async () => {
    const { version } = JSON.parse(read('package.json')) as { readonly version: string };
    const own = parse(read('deploy/Chart.yaml')) as Record<string, unknown>;
    assert.deepEqual([own['version'], own['appVersion']], [version, version]);
    const [rule] = listKind(await renderChart('--set=monitoring.alerts=true'), 'PrometheusRule');
    assert.deepEqual(rule?.spec, parse(read('deploy/prometheus-alerts.yaml')));
  });

  it('matches kubernetes.yaml in the fields that Kubernetes treats as immutable', async () => {
    const [own, plain] = [await renderChart(), textToManifests(read('deploy/kubernetes.yaml'))].map((manifests) => {
      const [{ metadata, spec } = {}] = listKind(manifests, 'StatefulSet');
      return [metadata?.name, spec?.serviceName, spec?.selector, spec?.podManagementPolicy, spec?.volumeClaimTemplates];
    });
    assert.deepEqual(own, plain);
  });

  it('excludes the secrets that the other files in its directory require', () => {
    const folder = real.file('scalebus');
    cpSync('deploy', folder, { recursive: true });
    for (const name of ['.env', 'mqtt-passwords', 'prometheus-password', 'tls.key']) {
      writeFileSync(`${folder}/${name}`, 'x');
    }
    const archive = run(helm, 'package', folder, '--destination', real.file('out')).trim().split(' ').at(-1) ?? '';
    const names = run('tar', '--list', '--file', archive).match(/(?<=^scalebus\/)[^/\n]+$/gm);
    assert.deepEqual(names?.toSorted(), [
      '.helmignore',
      'Chart.yaml',
      'mqtt-acl.txt',
      'prometheus-alerts.yaml',
      'values.yaml',
    ]);
  });

  it('refuses fewer than three pods', async () => {
    await assert.rejects(renderChart('--set=replicas=2'), /at least 3/);
  });

  it('rejects values without an image, as in an upgrade that does not reuse the earlier values', async () => {
    await assert.rejects(renderChart('--set=image.repository='), /--reset-then-reuse-values/);
  });

  it('preserves a numeric tag, and rejects one that Helm may have altered', async () => {
    assert.match(containerOf(await renderChart('--set=image.tag=20270101'))?.image ?? '', /:20270101$/);
    assert.match(containerOf(await renderChart('--set-string=image.tag=1.10'))?.image ?? '', /:1\.10$/);
    const inFile = (tag: string): string => `--values=${real.file('tag.yaml', `image: { tag: ${tag} }`)}`;
    assert.match(containerOf(await renderChart(inFile('20270101')))?.image ?? '', /:20270101$/);
    await assert.rejects(renderChart(inFile('1.10')), /--set-string/);
  });

  it('configures the node with the listeners from the values', async () => {
    const readListeners = async (flag: string): Promise<unknown> => {
      const manifests = await renderChart(flag);
      const [variable, ...duplicates] =
        containerOf(manifests)?.env?.filter(({ name }) => name === 'SCALEBUS_MQTT') ?? [];
      const config = real.file('node.yaml', readData(manifests, 'ConfigMap', 'scalebus')['node.yaml']);
      const { mqtt, warnings } = resolveNodeConfig(
        { config },
        { SCALEBUS_MQTT: variable?.value, SCALEBUS_MQTT_PASSWORDS: 'passwords' },
      );
      assert.deepEqual([duplicates, warnings], [[], []]);
      return mqtt?.listen;
    };
    assert.deepEqual(await readListeners(listenerValues()), ['0.0.0.0:1883', 'ws://0.0.0.0:8083']);
    const proxied = { url: '0.0.0.0:1883', proxyProtocol: ['10.0.0.100'] };
    assert.deepEqual(await readListeners(`--set-json=config.mqttBroker.listen=${JSON.stringify(proxied)}`), [proxied]);
    assert.deepEqual(await readListeners('--set=env[0].name=SCALEBUS_MQTT,env[0].value=0.0.0.0:1884'), [
      '0.0.0.0:1884',
    ]);
  });

  it('adds ports and Secrets, and can preserve client addresses', async () => {
    const manifests = await renderChart(guideValues(), listenerValues(), '--set=service.externalTrafficPolicy=Local');
    const services = listKind(manifests, 'Service').filter(({ spec }) =>
      spec?.ports?.some(({ port }) => port === 8083),
    );
    assert.deepEqual(
      services.map(({ spec }) => spec?.externalTrafficPolicy),
      [undefined, 'Local'],
    );
    const mount = containerOf(manifests)?.volumeMounts?.find(({ mountPath }) => mountPath === '/run/secrets/rules');
    const volumes = listKind(manifests, 'StatefulSet')[0]?.spec?.template.spec?.volumes;
    assert.equal(volumes?.find(({ name }) => name === mount?.name)?.secret?.secretName, 'rule-secrets');
  });

  it('leads operators to the console of pods that are not ready, and devices only to ready ones', async () => {
    const name = /port-forward service\/(.+) 7780/.exec(read('deploy/templates/NOTES.txt'))?.[1];
    for (const manifests of [await renderChart(guideValues()), textToManifests(read('deploy/kubernetes.yaml'))]) {
      const withUnready = listKind(manifests, 'Service').filter(({ spec }) => spec?.publishNotReadyAddresses === true);
      assert.deepEqual(
        withUnready.map(({ metadata, spec }) => [metadata?.name, spec?.ports?.map((port) => port.name)]),
        [[name?.replace('{{ $name }}', 'scalebus'), ['links', 'gossip', 'http']]],
      );
    }
  });

  it('exposes only MQTT externally', async () => {
    const outside = listKind(await renderChart(guideValues()), 'Service').filter(
      ({ spec }) => spec?.type === 'LoadBalancer',
    );
    assert.deepEqual(
      outside.map(({ spec }) => spec?.ports),
      [[{ name: 'mqtt', port: 8883 }]],
    );
  });

  it('generates its keys once, keeps them and the passwords in an upgrade, and refuses an upgrade without them', async () => {
    const readKeys = (manifests: readonly Manifest[]): unknown => readData(manifests, 'Secret', 'scalebus-keys');
    const installed = await renderChart('--set=mqtt.passwords=old');
    assert.notDeepEqual(readKeys(await renderChart()), readKeys(installed));
    const upgrade = async (stored: readonly Manifest[], ...flags: readonly string[]): Promise<readonly Manifest[]> => {
      const server = createServer(({ url = '' }, response) => {
        const answer = findAnswer(url.replace(/\?.*/, ''), stored);
        response.writeHead(answer === undefined ? 404 : 200, { 'content-type': 'application/json' });
        response.end(JSON.stringify(answer ?? { kind: 'Status', apiVersion: 'v1', reason: 'NotFound', code: 404 }));
      });
      await once(server.listen(0, '127.0.0.1'), 'listening');
      real.onEnd(() => void server.close());
      const cluster = `--kube-apiserver=http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      return renderChart('--is-upgrade', '--dry-run=server', '--disable-openapi-validation', cluster, ...flags);
    };
    const [kept, changed] = [await upgrade(installed), await upgrade(installed, '--set=mqtt.passwords=new')];
    assert.deepEqual(readKeys(kept), readKeys(installed));
    const passwords = [kept, changed].map(
      (manifests) => readData(manifests, 'Secret', 'scalebus-mqtt')['mqtt-passwords'],
    );
    assert.deepEqual(passwords, ['old', 'new']);
    await assert.rejects(upgrade([]), /scalebus-keys was not found/);
  });
});

const kindsByGroup = {
  v1: ['Secret', 'ConfigMap', 'Service'],
  'apps/v1': ['StatefulSet'],
  'policy/v1': ['PodDisruptionBudget'],
};

/** As much of the API of Kubernetes as Helm needs for a dry run. */
function findAnswer(path: string, stored: readonly Manifest[]): unknown {
  if (path === '/version') return { major: '1', minor: '30', gitVersion: 'v1.30.0' };
  if (path === '/api') return { versions: ['v1'] };
  if (path === '/apis') {
    const groups = ['apps', 'policy'].map((name) => ({
      name,
      versions: [{ groupVersion: `${name}/v1`, version: 'v1' }],
    }));
    return { groups };
  }
  for (const [groupVersion, kinds] of Object.entries(kindsByGroup)) {
    const resources = kinds.map((kind) => ({ name: `${kind.toLowerCase()}s`, kind, namespaced: true }));
    if (path.replace(/^\/apis?\//, '') === groupVersion) return { groupVersion, resources };
  }
  return stored.find(({ kind, metadata }) => kind === 'Secret' && path.endsWith(`/secrets/${metadata.name}`));
}
