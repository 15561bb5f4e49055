import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { StatefulSet } from 'kubernetes-models/apps/v1/StatefulSet';
import { PodDisruptionBudget } from 'kubernetes-models/policy/v1/PodDisruptionBudget';
import { Service } from 'kubernetes-models/v1/Service';
import { parseAllDocuments } from 'yaml';

const read = (path: string): string => readFileSync(path, 'utf8');

describe('the deployment manifests', () => {
  const manifests = parseAllDocuments(read('deploy/kubernetes.yaml')).map((one) => one.toJS() as never);

  it('conform to the Kubernetes schemas', () => {
    assert.equal(manifests.length, 4);
    for (const [at, Model] of [Service, Service, PodDisruptionBudget, StatefulSet].entries()) {
      const model = new Model(manifests[at]);
      model.validate();
      assert.deepEqual(model.toJSON(), manifests[at]);
    }
  });
});
