/** Helpers that the importers of all formats use to write bridge resources. */
import { basename } from 'node:path';
import { Scalar } from 'yaml';
import { withoutUndefined } from '../../base/option-checks.ts';

/** Prints a note for the person who runs the import. */
export type Note = (text: string) => void;

/** Derives a valid name that is not in `names` yet, and adds it to `names`. */
export function allocateName(preferredName: string, names: Set<string>): string {
  const stem = preferredName.replaceAll(/[^\w-]|^-/g, '_').slice(0, 56);
  let name = stem;
  for (let count = 2; names.has(name); count += 1) name = `${stem}-${count}`;
  names.add(name);
  return name;
}

/** Returns `undefined` for an empty list, so that it is omitted from the file. */
export function unlessEmpty<Item>(items: readonly Item[]): readonly Item[] | undefined {
  return items.length === 0 ? undefined : items;
}

/**
 * Returns a reference to the environment variable for a secret of a bridge. The generated file never contains the
 * secret itself.
 */
export function toVariable(name: string, secret: 'password' | 'passphrase', note: Note): { readonly env: string } {
  const env = `BRIDGE_${name}_${secret}`.toUpperCase().replaceAll('-', '_');
  note(`bridge ${name}: give the node its ${secret} in the variable ${env}`);
  return { env };
}

/**
 * Builds the `tls` field from the paths of the CA certificate, the certificate and the private key. Certificates are
 * sent with the resource, and the key stays on the node.
 */
export function toTlsFiles(name: string, [ca, cert, key]: readonly (string | undefined)[], note: Note): object {
  if (key !== undefined) note(`bridge ${name}: copy ${key} into /run/secrets/bridges on the node`);
  return withoutUndefined({
    ca: ca === undefined ? undefined : toFileInclude(ca),
    cert: cert === undefined ? undefined : toFileInclude(cert),
    key: key === undefined ? undefined : { file: basename(key) },
  });
}

/** A YAML `!file` tag, which `scalebus apply` replaces with the content of the file. */
function toFileInclude(path: string): Scalar {
  return Object.assign(new Scalar(path), { tag: '!file' });
}
