import { isAbsolute, relative, sep } from 'node:path';
import type { KeySources } from '../../cluster/access/node-key.ts';
import type { Resolved } from '../../config/field.ts';
import { fields, list, path, secret } from '../../config/kinds.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { textToBytes } from '../../base/text.ts';

/** Minimum length of a data key. Somebody who steals a backup can test guesses offline, at full speed. */
const lengthMin = 32;
const earlierKeysMax = 8;

/** The options for the encryption of stored secrets. */
export const dataKeyFields = fields({
  /**
   * Encrypts the secrets in data directories, the registry and backups: at least 32 random characters, the same on all
   * nodes. Keep a copy, because no backup can be restored without it.
   * @defaultValue none: the cluster refuses to store a new secret
   */
  dataKey: secret({ min: lengthMin, variable: 'SCALEBUS_DATA_KEY' }),
  /** Up to eight keys used only for decryption, during a data key rotation or to read an old backup. */
  earlierDataKeys: list(secret({ min: lengthMin }), {
    max: earlierKeysMax,
    expected: 'a list of at most 8 keys',
    variable: 'SCALEBUS_EARLIER_DATA_KEYS',
  }),
  /**
   * A file outside the data directory, instead of `dataKey` and `earlierDataKeys`: the data key in its first line, and
   * an earlier key in each further one.
   */
  dataKeyFile: path({
    expected: 'the path of a file',
    flag: '--data-key-file <FILE>',
    variable: 'SCALEBUS_DATA_KEY_FILE',
    about: 'key that encrypts stored secrets; further lines are earlier keys',
  }),
});

/** The machine-dependent functions for reading the data keys. */
export interface DataKeySources extends KeySources {
  readonly readText: (file: string) => string;
}

type GivenKeys = Resolved<typeof dataKeyFields> & { readonly data?: string | undefined };

/**
 * Returns all data keys, starting with the one that encrypts. Throws `invalid-options`, whose message never contains a
 * key.
 */
export function resolveDataKeys(given: GivenKeys, sources: DataKeySources): readonly Uint8Array[] {
  const { dataKey, earlierDataKeys = [], dataKeyFile, data } = given;
  if (dataKey !== undefined && dataKeyFile !== undefined) throw invalid('give only one of dataKey and dataKeyFile');
  if (dataKey === undefined && earlierDataKeys.length > 0) throw invalid('earlierDataKeys needs the option dataKey');
  const keys =
    dataKeyFile === undefined ? [dataKey ?? [], earlierDataKeys].flat() : readKeys(dataKeyFile, data, sources);
  // Trim, so that a key is the same in a variable and in a file, which usually ends with a line break.
  return keys.map((key) => sources.hash(textToBytes(key.trim())));
}

function readKeys(file: string, data: string | undefined, { readText }: DataKeySources): readonly string[] {
  // A path inside the data directory is relative to it and does not start with `..`. Without a data directory, every
  // path counts as outside.
  const relativePath = data === undefined ? '..' : relative(data, file);
  if (relativePath.split(sep)[0] !== '..' && !isAbsolute(relativePath)) {
    throw invalid(
      'option dataKeyFile: keep the file outside the data directory, or each copy of the directory has the key',
    );
  }
  let text: string;
  try {
    text = readText(file);
  } catch (cause) {
    throw new ClusterError('invalid-options', `option dataKeyFile: ${errorText(cause)}`, { cause });
  }
  const keys = text.split('\n').flatMap((line) => (line.trim() === '' ? [] : line.trim()));
  if (keys.length > 0 && keys.length <= 1 + earlierKeysMax && keys.every(({ length }) => length >= lengthMin)) {
    return keys;
  }
  throw invalid(
    `option dataKeyFile: give 1 to ${1 + earlierKeysMax} lines, each a key of at least ${lengthMin} characters`,
  );
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-options', message);
}
