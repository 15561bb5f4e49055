import { readFile } from 'node:fs/promises';
import { ClusterError, errorText, withoutCode } from '../../../core/errors.js';
import type { Work } from '../../../host/commands/command.js';
import type { DeviceEntry } from '../api.js';
import { type DeviceRow, readDeviceFile } from './read-device-file.js';

/** Flags of `scalebus device import`. */
export interface ImportFlags {
  readonly product?: string;
  readonly delimiter?: string;
}

const rowsAtOnce = 128;

/** Imports the good rows of a file, and names each bad one. Rejects if there was a bad one. */
export async function importDevices(
  work: Work,
  path: string,
  flags: ImportFlags,
  store: (row: { device: string; entry: DeviceEntry }) => Promise<'added' | 'changed' | 'unchanged'>,
): Promise<void> {
  const { terminal } = work;
  const { columns, rows } = await readFile(path)
    .then((bytes) => readDeviceFile(bytes, flags))
    .catch((error: unknown) => {
      throw new ClusterError('invalid-value', `${path}: ${withoutCode(errorText(error))}`);
    });
  const meanings = columns
    .filter(({ title }) => title !== '')
    .map(({ title, field }) => (title === field ? title : `${title} (${field})`));
  terminal.note(`columns: ${meanings.join(', ')}`);
  const counts = { added: 0, changed: 0, unchanged: 0, bad: 0 };
  const noteProduct = watchProducts((line, text) => terminal.note(`${path}:${line}: ${text}`));
  const put = async (row: DeviceRow): Promise<void> => {
    try {
      if ('fault' in row) throw new ClusterError('invalid-value', row.fault);
      noteProduct(row);
      const result = await store({ device: row.device, entry: row.entry });
      counts[result] += 1;
    } catch (cause) {
      const { code, message } = ClusterError.from(cause, 'internal');
      const text = `${path}:${row.line}: ${withoutCode(message)}`;
      if (code !== 'invalid-value' && code !== 'too-large') {
        throw new ClusterError(code, `${text}; import the file again`, { cause });
      }
      counts.bad += 1;
      terminal.note(text);
    }
  };
  const batch: DeviceRow[] = [];
  for await (const row of rows) {
    if (batch.push(row) === rowsAtOnce) await Promise.all(batch.splice(0).map(put));
  }
  await Promise.all(batch.map(put));
  const sums = Object.entries(counts).map(([what, count]) => `${count} ${what}`);
  work.print(counts, sums.join(', '));
  if (counts.bad > 0) throw new ClusterError('invalid-value', 'correct the bad rows and import the file again');
}

/** Says once for each spelling that it is another product, because people expect `BOILER` to mean `boiler`. */
function watchProducts(note: (line: number, text: string) => void): (row: { line: number; device: string }) => void {
  const spellings = new Map<string, Set<string>>();
  return ({ line, device }) => {
    const product = device.slice(0, device.indexOf('/'));
    const known = spellings.get(product.toLowerCase()) ?? new Set([product]);
    spellings.set(product.toLowerCase(), known);
    if (!known.has(product)) note(line, `${product} is another product than ${[...known].join(' and ')}: case matters`);
    known.add(product);
  };
}
