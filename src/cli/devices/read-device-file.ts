import { parse } from 'csv-parse/sync';
import { ClusterError, errorText, withoutCode } from '../../core/errors.js';
import { withoutUndefined } from '../../core/option-checks.js';
import { decodeTextFile } from '../../core/text-file.js';
import { checkEntry } from '../../device/directory/device-entry.js';
import { toName } from '../../device/directory/device-name.js';
import type { DeviceEntry } from '../../spi/devices.js';
import { type Column, findColumns } from './device-columns.js';

/** A row of a device file, or what is wrong with it. `line` is where it begins. */
export type DeviceRow = { readonly line: number } & (
  | { readonly device: string; readonly entry: DeviceEntry }
  | { readonly fault: string }
);

/** A file whose header was understood. */
export interface DeviceFile {
  readonly columns: readonly Column[];
  readonly rows: readonly DeviceRow[];
}

interface Header {
  readonly index: number;
  readonly delimiter: string;
  readonly columns: readonly Column[];
}

/** Lines that may stand above the header, such as a title. */
const titleLinesMax = 20;
const leniently = { relax_column_count: true, relax_quotes: true, record_delimiter: '\n' } as const;

/** Reads a CSV file of devices. All cells stay text. Throws `invalid-value` if the file as a whole cannot be read. */
export function readDeviceFile(
  bytes: Uint8Array,
  given: { readonly product?: string | undefined; readonly delimiter?: string | undefined } = {},
): DeviceFile {
  if (bytes[0] === 0x50 && bytes[1] === 0x4b && bytes[2] === 3) {
    throw invalid('this is a workbook or an archive: save it as CSV');
  }
  const file = decodeTextFile(bytes);
  if (file.kind !== 'text') throw invalid(`line ${file.line}: found ${file.found}; expected ${file.expected}`);
  const lines = file.text.split(/\r\n|\n|\r/);
  const { index, delimiter, columns } = findHeader(lines, given.delimiter);
  const rows: DeviceRow[] = [];
  const seen = new Map<string, DeviceRow & { entry: DeviceEntry }>();
  let line = index + 2;
  const onRecord = (record: readonly string[]): undefined => {
    const cells = record.map((cell) => cell.trim());
    const isSkipped =
      cells.every((cell) => cell === '') ||
      cells[0]?.startsWith('# ') === true ||
      columns.every(({ title }, at) => title === (cells[at] ?? ''));
    try {
      if (isSkipped) return;
      const row = { line, ...readRow(columns, cells, given.product) };
      const first = seen.get(row.device) ?? row;
      if (JSON.stringify(first.entry) !== JSON.stringify(row.entry)) {
        throw invalid(`${row.device} is also in line ${first.line}, with other values`);
      }
      seen.set(row.device, first);
      if (first === row) rows.push(row);
    } catch (error) {
      rows.push({ line, fault: withoutCode(errorText(error)) });
    } finally {
      line += record.join('').split('\n').length;
    }
  };
  try {
    parse(lines.slice(index + 1).join('\n'), {
      ...leniently,
      delimiter,
      ltrim: delimiter.trim() !== '',
      on_record: onRecord,
    });
  } catch {
    // The parser's message may quote a secret.
    rows.push({ line, fault: 'a quote is not closed, so the rest of the file was not read' });
  }
  return { columns, rows };
}

/** The first line that names a column for the id. Its delimiter is the one that gives most known columns. */
function findHeader(lines: readonly string[], given: string | undefined): Header {
  const headers: Header[] = [];
  for (const [index, text] of lines.slice(0, titleLinesMax).entries()) {
    const delimiters =
      given === undefined ? new Set([',', ...(text.match(/[^\p{L}\p{N}"_. ()*#-]/gu) ?? [])]) : [given];
    for (const delimiter of delimiters) {
      const [titles = []] = parse(text, {
        ...leniently,
        delimiter,
        ltrim: delimiter.trim() !== '',
        skip_records_with_error: true,
      });
      const columns = findColumns(titles.map((title) => title.trim()));
      if (columns.some(({ field }) => field === 'id')) headers.push({ index, delimiter, columns });
    }
    const [best] = headers.toSorted((one, other) => other.columns.length - one.columns.length);
    if (best !== undefined) return checkHeader(best);
  }
  throw invalid('no header with a column id was found; begin the file with a line such as product,id,password');
}

function checkHeader(header: Header): Header {
  const titles = new Map<string, string>();
  for (const { field, key, title } of header.columns) {
    const other = titles.get(`${field} ${key}`);
    if (other !== undefined && title !== '') {
      throw invalid(`line ${header.index + 1}: the columns ${other} and ${title} mean the same: rename one`);
    }
    titles.set(`${field} ${key}`, title);
  }
  return header;
}

function readRow(
  columns: readonly Column[],
  cells: readonly string[],
  defaultProduct: string | undefined,
): { device: string; entry: DeviceEntry } {
  const stray = cells.findIndex((cell, index) => cell !== '' && (columns[index]?.title ?? '') === '');
  if (stray > 0) throw invalid(`cell ${stray + 1} has no column; put text with a delimiter in quotes`);
  const pairs = (wanted: Column['field']): (readonly [string, string])[] =>
    columns.flatMap(({ field, key, title }, index) =>
      field === wanted && title !== '' && (cells[index] ?? '') !== '' ? [[key, cells[index] ?? ''] as const] : [],
    );
  // Spreadsheets write ="007" to keep the zeros.
  const one = (field: Column['field']): string | undefined => pairs(field)[0]?.[1].replace(/^="(.*)"$/, '$1');
  const device = readName(one('product') ?? defaultProduct, one('id'));
  const parent = one('parent');
  const enabled = readFlag(one('enabled'));
  const entry = withoutUndefined({
    parent: parent === undefined || parent.includes('/') ? parent : `${device.slice(0, device.indexOf('/'))}/${parent}`,
    labels: Object.fromEntries([...readLabels(one('labels')), ...pairs('label')]),
    settings: Object.fromEntries(pairs('setting')),
    secrets: Object.fromEntries(pairs('secret')),
    disabled: enabled === undefined ? readFlag(one('disabled')) : !enabled,
  });
  checkEntry(device, entry);
  return { device, entry };
}

function readName(product: string | undefined, id: string | undefined): string {
  if (id === undefined) throw invalid('the id is empty');
  if (/^\d([.,]\d+)?E\+\d+$/i.test(id)) {
    throw invalid(`a spreadsheet has rounded the id to ${id}: format the column as text`);
  }
  if (product === undefined && !id.includes('/')) {
    throw invalid(`${id} has no product: fill the column product, or give --product`);
  }
  return toName(product === undefined ? id : { product, id });
}

function readLabels(text = ''): readonly (readonly [string, string])[] {
  const words = text.split(/[,;|]/).filter((word) => word.trim() !== '');
  return words.map((word) => {
    const [, name = word, value = 'true'] = /^([^=:]+)[=:](.*)$/s.exec(word) ?? [];
    return [name.trim(), value.trim()];
  });
}

function readFlag(text: string | undefined): boolean | undefined {
  if (text === undefined) return undefined;
  if (/^(true|yes|y|1|x)$/i.test(text)) return true;
  if (/^(false|no|n|0)$/i.test(text)) return false;
  throw invalid(`${text} is neither true nor false`);
}

function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}
