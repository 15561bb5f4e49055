import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { busRootOf } from '../../../src/base/tenant-names.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';
import { NodePlacement } from '../../../src/state/placement/node-placement.ts';
import { ResourceRunner } from '../../../src/state/resources/resource-runner.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { TenantSite } from './tenant-site.ts';

describe('a tenant that waits for its change', () => {
  afterEach(() => mock.restoreAll());

  it('gets the reports when each node has started its rule @slow', async () => {
    const site = await TenantSite.start({ copies: 3 }, ['b', 'c']);
    const rules = [0, 1, 2].map((index) => `{ kind: rule, name: r${index}, from: /in, alarm: { raise: value > 0 } }`);
    await site.read('admin@acme', 'resources/apply', { text: rules.join('\n---\n') });
    await site.relay('admin@acme', 'resources/status', { revision: 0, waitMs: 20_000 });
    const reports = await site.plant.settle(site.node.resources.status());
    assert.deepEqual(
      reports.map(({ state }) => state),
      ['ready', 'ready', 'ready'],
    );
  });

  it('is notified of a node that has not applied it @slow', async () => {
    const site = await TenantSite.start({}, ['b']);
    mock.method(ResourceRunner.prototype, 'refresh', () => Promise.resolve());
    await site.read('admin@acme', 'resources/apply', { text: '{ kind: rule, name: r, from: /in, to: /out }' });
    const { text } = await site.relay('admin@acme', 'resources/status', { revision: 0, waitMs: 2000 });
    assert.match(text, /not all nodes have applied it/);
  });
});

describe('rules that one node stops much later than the others @slow', () => {
  const names = ['a', 'b', 'c'];
  const alarm = '{ kind: rule, name: alarm, tenant: acme, from: /in, alarm: { raise: value > 0 } }';
  const slowIds = [0, 1, 2, 3].map((index) => `rule/tenant--acme.slow${index}`);
  let site: TenantSite;

  /** Node `a` runs the steps that wait, and stops the rule with state after them. */
  beforeEach(async () => {
    site = await TenantSite.start({ copies: 3 }, ['b', 'c']);
    const steps = 'from: /in, placement: one, steps: [{ delay: 10m }, { to: /out }]';
    await site.plant.apply(
      alarm,
      ...slowIds.map((_, index) => `{ kind: rule, name: slow${index}, tenant: acme, ${steps} }`),
    );
    await site.plant.pass(8000);
    site.node.bus.publish(`${busRootOf('acme')}/in`, 1);
    await site.plant.pass(1000);
  });

  async function listRoles(): Promise<readonly string[]> {
    const placements = await site.loading(Promise.all(names.map((name) => placementOf(site.plant.node(name)))));
    return placements.flatMap((one) => one.info().flatMap(({ role }) => (role.includes('acme') ? role : [])));
  }

  it('leave no replica of their state', async () => {
    await site.plant.settle(site.node.resources.delete(['rule/tenant--acme.alarm', ...slowIds]));
    await site.plant.pass(60_000);
    assert.deepEqual(await listRoles(), []);
  });

  it('do not remove the replicas of a new rule with the same name once the old one is no longer listed', async () => {
    await site.plant.settle(site.node.resources.delete(['rule/tenant--acme.alarm', ...slowIds]));
    await site.plant.pass(30_000);
    await site.plant.apply(alarm.replace('from:', 'nodes: [c], from:'));
    await site.plant.pass(10_000);
    await site.plant.settle(nodeSinksOf(site.plant.node('c')).remove('rule', 'tenant--acme.alarm'));
    await site.plant.pass(5000);
    assert.equal((await listRoles()).length, names.length);
  });

  it('do not block the removal of their tenant, even if a replica missed their deletion', async () => {
    const placement = await site.loading(placementOf(site.plant.node('b')));
    assert.ok(placement instanceof NodePlacement);
    assert.ok(placement.holdReplicas({ name: 'rule/tenant--acme.earlier', slots: 64, strict: true }));
    await site.read('root', 'tenants/remove', { name: 'acme', yes: true });
    await site.plant.pass(120_000);
    assert.doesNotMatch(await site.read('root', 'tenants'), /acme/);
  });
});
