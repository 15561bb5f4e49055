import { fieldOf, toItems } from '../../forms/form-values.js';
import { findValue } from './resource-form.js';

/**
 * Whether the changes would remove an account's permission to manage resources. `stored` has the YAML documents of the
 * account and the roles, by id.
 */
export function losesOwnPermission(
  account: string,
  stored: ReadonlyMap<string, string>,
  changes: readonly { readonly id: string; readonly after: string }[],
): boolean {
  const changed = new Map([...stored, ...changes.map(({ id, after }) => [id, after] as const)]);
  return mayManage(account, stored) && !mayManage(account, changed);
}

function mayManage(account: string, documents: ReadonlyMap<string, string>): boolean {
  const read = (id: string, field: string): readonly unknown[] =>
    toItems(fieldOf(findValue(documents.get(id) ?? ''), field));
  const own = `account/${account}`;
  return [own, ...read(own, 'roles').map((role) => `role/${String(role)}`)].some((id) =>
    read(id, 'manage').some((area) => area === '*' || area === 'resources'),
  );
}
