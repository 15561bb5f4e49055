import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { type IStatefulSet, StatefulSet } from 'kubernetes-models/apps/v1/StatefulSet';
import { PodDisruptionBudget } from 'kubernetes-models/policy/v1/PodDisruptionBudget';
import { Service } from 'kubernetes-models/v1/Service';
import { parseAllDocuments } from 'yaml';
import { freePort } from '../../../bench/harness/ports.js';
import { eventually, Programs } from '../process-fixture.js';
import { RealBrokers } from '../real-brokers.js';

const read = (path: string): string => readFileSync(path, 'utf8');

describe('the files for a deployment', () => {
  const real = new RealBrokers();
  const manifests = parseAllDocuments(read('deploy/kubernetes.yaml')).map((one) => one.toJS() as never);

  it('follow the schemas of Kubernetes', () => {
    assert.equal(manifests.length, 4);
    for (const [at, Model] of [Service, Service, PodDisruptionBudget, StatefulSet].entries()) {
      const model = new Model(manifests[at]);
      model.validate();
      assert.deepEqual(model.toJSON(), manifests[at]);
    }
  });

  it('start three nodes with the variables of the pods, which pass their probes, agree, and obey their stop hook', async function pods() {
    this.timeout(240_000);
    const programs = new Programs();
    real.onEnd(() => programs.stop());
    const [container] = (manifests[3] as IStatefulSet | undefined)?.spec?.template.spec?.containers ?? [];
    assert.ok(container);
    const ports = [await freePort(), await freePort(), await freePort()];
    const [key, passwords] = ['the key of this cluster', real.file('passwords', '')];
    const nodes = ports.map((port, at) => {
      const given: Record<string, string> = {
        SCALEBUS_NAME: `scalebus-${at}`,
        SCALEBUS_KEY: key,
        SCALEBUS_HTTP_USERS: `admin=${key}`,
      };
      const env: Record<string, string> = {
        SCALEBUS_LISTEN: `127.0.0.1:${port}`,
        SCALEBUS_DATA: real.file(String(at)),
      };
      for (const { name, value = given[name] ?? '' } of container.env ?? []) {
        env[name] = value
          .replace('$(SCALEBUS_NAME)', `scalebus-${at}`)
          .replaceAll(
            /(?:scalebus-(\d)\.)?scalebus-nodes:7700/g,
            (_all, pod?: string) => `localhost:${ports[Number(pod ?? 0)]}`,
          )
          .replace(/^0\.0\.0\.0:\d+/, '127.0.0.1:0')
          .replace(/^\/run\/secrets.*/, passwords);
      }
      return programs.runCommand(`pod ${at}`, container.args ?? [], env);
    });
    for (const node of nodes) {
      await node.until(/"kind":"mqtt"/, 0, 120_000);
      const [, url] = await node.until(/"url":"(.*?)"/);
      for (const probe of [container.startupProbe, container.livenessProbe, container.readinessProbe]) {
        await eventually('the probe passes', async () => (await fetch(new URL(probe?.httpGet?.path ?? '', url))).ok);
      }
    }
    const scalebus = (...words: readonly string[]): Promise<number> =>
      programs
        .runCommand('command', words, {
          SCALEBUS_KEY: key,
          SCALEBUS_NODE: `127.0.0.1:${ports[2]}`,
        })
        .exit(100_000);
    await eventually(
      'the registry has a majority',
      async () => (await scalebus('registry', 'put', '/a', '1')) === 0,
      60_000,
    );
    const hook = container.lifecycle?.preStop?.exec?.command?.at(-1) ?? '';
    assert.equal(await scalebus(...hook.replace('$SCALEBUS_NAME', 'scalebus-2').split(' ').slice(1)), 0);
    assert.equal(await nodes[2]?.exit(), 0);
  });
});
