import { isRecord } from '../../../config/faults.js';
import { dataDepthMax } from '../../../base/data.js';
import { ClusterError } from '../../../base/errors.js';
import { checkOptionNames } from '../../../base/option-checks.js';
import { parseExactJson } from '../../../base/parse-json.js';
import type { DeviceEntry } from '../api.js';
import { checkEntry } from '../directory/device-entry.js';

const rowFields: ReadonlySet<string> = new Set(['device', 'entry']);

/** Reads JSON in a device file. `todo` is the message for other text, because that of the parser may quote a secret. */
export function readJsonText(text: string, todo: string): unknown {
  try {
    return parseExactJson(text, dataDepthMax + 2);
  } catch {
    throw new ClusterError('invalid-value', todo);
  }
}

/** Reads `{ "device": …, "entry": … }`. The name is not checked. */
export function readJsonRow(text: string, what: string): { device: unknown; entry: DeviceEntry } {
  const todo = `${what} is not a JSON object such as {"device":"boiler/b1","entry":{"labels":{"site":"north"}}}`;
  const row = readJsonText(text, todo);
  if (!isRecord(row)) throw new ClusterError('invalid-value', todo);
  checkOptionNames(row, rowFields, what);
  const { device, entry = {} } = row;
  if (!isRecord(entry)) throw new ClusterError('invalid-value', todo);
  checkEntry('', entry);
  return { device, entry };
}
