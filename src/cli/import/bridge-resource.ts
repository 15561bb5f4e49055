/** What the bridges of all formats have in common. */
import { basename } from 'node:path';
import { Scalar } from 'yaml';
import { withoutUndefined } from '../../base/option-checks.js';

/** Tells the person who imports what to know or do. */
export type Note = (text: string) => void;

/** A valid name that `names` does not have yet. It is added to them. */
export function drawName(given: string, names: Set<string>): string {
  const stem = given.replaceAll(/[^\w-]|^-/g, '_').slice(0, 56);
  let name = stem;
  for (let count = 2; names.has(name); count += 1) name = `${stem}-${count}`;
  names.add(name);
  return name;
}

/** An empty list is left out of a file. */
export function unlessEmpty<Item>(items: readonly Item[]): readonly Item[] | undefined {
  return items.length === 0 ? undefined : items;
}

/** The variable for a secret of a bridge. The new file never has the secret itself. */
export function toVariable(name: string, secret: 'password' | 'passphrase', note: Note): { readonly env: string } {
  const env = `BRIDGE_${name}_${secret}`.toUpperCase().replaceAll('-', '_');
  note(`bridge ${name}: give the node its ${secret} in the variable ${env}`);
  return { env };
}

/** The field `tls` for these paths. Certificates are sent with the resource, and the key stays on the node. */
export function toTlsFiles(name: string, [ca, cert, key]: readonly (string | undefined)[], note: Note): object {
  if (key !== undefined) note(`bridge ${name}: copy ${key} into /run/secrets/bridges on the node`);
  return withoutUndefined({
    ca: ca === undefined ? undefined : attach(ca),
    cert: cert === undefined ? undefined : attach(cert),
    key: key === undefined ? undefined : { file: basename(key) },
  });
}

function attach(path: string): Scalar {
  return Object.assign(new Scalar(path), { tag: '!file' });
}
