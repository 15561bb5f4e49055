import { fieldOf, toItems } from '../../forms/form-values.ts';
import { tryParseYaml } from './resource-form.ts';

/**
 * Whether the changes would remove an account's permission to manage resources, which are the stored YAML documents
 * that include accounts and roles. The resource editor uses this to warn users before they lock themselves out.
 * `stored` has the current documents of the account and the roles, by id, and `after` is the new text of a changed
 * document.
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
    toItems(fieldOf(tryParseYaml(documents.get(id) ?? ''), field));
  const accountId = `account/${account}`;
  return [accountId, ...read(accountId, 'roles').map((role) => `role/${String(role)}`)].some((id) =>
    read(id, 'manage').some((area) => area === '*' || area === 'resources'),
  );
}
