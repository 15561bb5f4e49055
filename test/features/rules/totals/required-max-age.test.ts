import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { must } from '../../../../src/base/assert.ts';
import { readSources } from '../../../../src/state/resources/read-sources.ts';
import { headPath, ResourceLog } from '../../../../src/state/resources/resource-log.ts';
import { Plant } from '../../../state/resources/plant.ts';

const rule = (fields: string): string =>
  `{ kind: rule, name: sum, from: '/device/p/*/message/property/report', to: /out,
  total: { ${fields}properties: { w: { sum: w } } } }`;
const digest = (content: string): string => createHash('sha256').update(content).digest('hex').slice(0, 32);
const remedy = /"maxAge": the age up to which a value counts, such as 15m, or -1 for no limit/;

describe('a total without maxAge', () => {
  it('is refused in a new rule', async () => {
    const plant = await Plant.of({ a: {} });
    await assert.rejects(plant.commit(rule('')), remedy);
    for (const maxAge of ['15m', '-1']) await plant.apply(rule(`maxAge: ${maxAge}, `));
  });

  it('keeps running in a stored rule, until that rule is changed', async () => {
    const plant = await Plant.of({ a: {} });
    const { drafts } = await readSources([{ file: 'f', text: rule('') }], digest);
    const stored = { ...must(drafts.get('rule/sum'), 'a draft').resource, revision: 1 };
    const changes = [{ id: stored.id, action: 'created' } as const];
    const commit = { revision: 1, atMs: 0, note: '', changes, resources: [stored] };
    const { parts, head } = new ResourceLog().append(commit, 'x');
    for (const [path, value] of [...parts, [headPath, head] as const]) {
      await plant.settle(plant.node('a').registry.put(path, value));
    }
    await plant.settle(plant.resources.wait(1));
    const [report] = await plant.settle(plant.resources.status());
    assert.deepEqual(report?.resources, [{ id: stored.id, state: 'ready' }]);
    assert.deepEqual((await plant.commit(rule(''))).changes, []);
    await assert.rejects(plant.commit(rule('every: 1m, ')), remedy);
  });
});
