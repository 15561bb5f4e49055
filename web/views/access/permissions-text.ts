import { fieldOf, toItems, valueToText } from '../../forms/form-values.ts';

/** The permission fields of an account, a role or a token, in display order. Each holds a list of what it allows. */
const permissionNames = [
  'manage',
  'view',
  'devices',
  'publish',
  'subscribe',
  'request',
  'answer',
  'call',
  'serve',
  'follow',
  'append',
  'start',
  'work',
  'consume',
  'provide',
  'join',
  'speak',
];

/** Formats a list field of a document on one line. `*` is shown as `all`. */
export function listToText(list: unknown): string {
  return toItems(list)
    .map((item) => (item === '*' ? 'all' : valueToText(item)))
    .join(', ');
}

/** Formats the permissions of an account, a role or a token on one line, such as `manage: rules · view: all`. */
export function permissionsToText(holder: unknown): string {
  return permissionNames
    .map((permission) => [permission, listToText(fieldOf(holder, permission))])
    .flatMap(([permission, list]) => (list === '' ? [] : `${permission}: ${list}`))
    .join(' · ');
}
