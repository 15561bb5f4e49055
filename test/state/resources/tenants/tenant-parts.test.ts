import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { tenantParts } from '../../../../src/host/tenant-part.ts';
import { features } from '../../../../src/node/features.ts';

/** The features without a `tenant-part.ts`, and why the removal of a tenant needs none. */
const withoutPart: Readonly<Record<string, string>> = {
  secrets: 'it stores only the ids of data keys',
  registry: 'tenants cannot use it, and each feature reports its own keys',
  placement: 'each feature reports its own records and roles',
  objects: 'tenants cannot use it',
  shared: 'tenants cannot use it, and the rules report their own map',
  jobs: 'tenants cannot use it',
  workers: 'tenants cannot use it',
  idempotency: 'tenants cannot call services',
  edge: 'no edge belongs to a tenant',
  bridges: 'tenants cannot use it',
  operations: 'it stores nothing',
};

describe('the per-feature parts of a tenant removal', () => {
  it('are declared by every feature that is not explicitly exempt', () => {
    const lacking = features.filter(
      ({ extensions = [] }) => !extensions.some(({ point }) => point === tenantParts.name),
    );
    assert.deepEqual(lacking.map(({ name }) => name).toSorted(), Object.keys(withoutPart).toSorted());
  });

  it('are required for any feature that creates names for a tenant or accepts its calls', () => {
    for (const name of Object.keys(withoutPart)) {
      const folder =
        ['state', 'features', 'host'].map((top) => `src/${top}/${name}`).find(existsSync) ?? assert.fail(name);
      const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'));
      const forTenants = files.filter((file) =>
        /toClusterName|^ +tenants: /m.test(readFileSync(`${folder}/${file}`, 'utf8')),
      );
      assert.deepEqual(forTenants, [], name);
    }
  });

  it('cover every placement role of the rules, because only files that use `RoleName` join placement', () => {
    const folder = 'src/features/rules';
    const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'));
    const texts = files.map((file) => [file, readFileSync(`${folder}/${file}`, 'utf8')] as const);
    const joining = texts.filter(([, text]) => /placement\W*\.join\(/.test(text));
    assert.notEqual(joining.length, 0);
    for (const [file, text] of joining) assert.ok(text.includes(': RoleName'), file);
  });
});
