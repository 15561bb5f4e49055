/**
 * Parses a CSV or JSON lines file of devices in the browser, for the console's Import dialog. Each valid row yields a
 * device name and the entry to store for it: its labels, settings and secrets. Nothing is sent to the cluster here.
 */
import { errorText, withoutCode } from '../../../src/base/errors.ts';
import type { DeviceEntry } from '../../../src/features/devices/api.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { Column } from '../../../src/features/devices/commands/device-columns.ts';
import { type DeviceFile, readDeviceFile } from '../../../src/features/devices/commands/read-device-file.ts';
import { SettingTypoDetector } from '../../../src/features/devices/commands/setting-cells.ts';
import { nameToRef } from '../../../src/features/devices/directory/device-name.ts';

/** A row that can be imported. */
export interface ImportRow {
  readonly line: number;
  readonly device: string;
  readonly entry: DeviceEntry;
}

/** The parsed contents of a device file: the valid rows, and the errors of the others. */
export interface ImportPlan {
  readonly columns: readonly Column[];
  readonly rows: readonly ImportRow[];
  readonly faults: readonly { readonly line: number; readonly fault: string }[];
  readonly products: ReadonlySet<string>;
  readonly warnings: readonly string[];
}

/** Maximum file size, chosen so that a browser tab can hold the file in memory. */
export const fileBytesMax: number = 64 * 1024 * 1024;

/**
 * Parses a file in the same way as `device import`. `product` is the default for rows without one. Rejects if the file
 * as a whole cannot be read.
 */
export async function readImportPlan(
  bytes: Uint8Array,
  product: string,
  models: readonly ProductModel[] = [],
): Promise<ImportPlan> {
  const file = openFile(bytes, product, models);
  // Warns about likely typos in the values of settings, such as `9O` among `90` and `85`.
  const typoDetector = new SettingTypoDetector(models, file.delimiter);
  const rows: ImportRow[] = [];
  const errors: { line: number; fault: string }[] = [];
  for await (const row of file.rows) {
    // The parser's message suggests a command line option. Refer to the dialog's field instead.
    if ('fault' in row) errors.push({ ...row, fault: row.fault.replace('give --product', 'give a product above') });
    else {
      rows.push(row);
      typoDetector.add(row);
    }
    // Yield to the browser, so that it can paint and handle input.
    if ((rows.length + errors.length) % 2000 === 0) await new Promise((resolve) => void setTimeout(resolve));
  }
  const products = new Set(rows.map(({ device }) => nameToRef(device).product));
  const warnings = typoDetector.list().map(({ line, text }) => `Line ${line}: ${text}.`);
  for (const note of file.notes) warnings.push(`The import has ${note}.`);
  return { columns: file.columns.filter(({ title }) => title !== ''), rows, faults: errors, products, warnings };
}

function openFile(bytes: Uint8Array, product: string, products: readonly ProductModel[]): DeviceFile {
  try {
    return readDeviceFile(bytes, { product: product === '' ? undefined : product, products });
  } catch (cause) {
    throw new Error(`The file cannot be read: ${withoutCode(errorText(cause))}`, { cause });
  }
}
