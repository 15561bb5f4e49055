import { open } from 'node:fs/promises';
import { basename } from 'node:path';
import { Spellings } from '../../../config/spellings.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { escapeControls } from '../../../base/log-text.ts';
import type { GuestCommandRuntime, CommandRuntime } from '../../../host/commands/command.ts';
import { listProducts } from '../../devices/api/list-products.ts';
import type { ProductModel } from '../../devices/api/product.ts';
import type { HistoryPoint } from '../api.ts';
import type { FileOptions } from '../files/file-options.ts';
import { describeSimilarProperties } from '../files/similar-properties.ts';
import { checkPoint, weighPoint } from '../query/check-point.ts';
import type { WriteRequest, WriteResult } from '../wires.ts';
import { type OpenedFile, openReadingsFile } from './open-readings-file.ts';
import { createProgress } from '../../../host/commands/progress.ts';

/** Flags of `scalebus readings import`. */
export interface ImportFlags extends FileOptions {
  readonly dryRun: boolean;
}

interface RowError {
  readonly line: number;
  /** The error message. */
  readonly fault: string;
}

/**
 * Limit of a batch, as measured by `weighPoint`, which estimates the characters of a point. With a login, a batch is
 * the body of one HTTP request, whose size is limited, and a character can take three bytes.
 */
const batchWeightMax = 200_000;
/** Maximum number of row errors that are printed. One wrong flag can make every row invalid. */
const shownErrorsMax = 100;

/** Imports the valid rows of a file, and reports the invalid ones. Rejects at the end if there were any. */
export async function importReadings(
  runtime: GuestCommandRuntime,
  path: string,
  flags: ImportFlags,
  write: (request: WriteRequest) => Promise<WriteResult>,
): Promise<void> {
  const { dryRun } = flags;
  const throwWithPath = (cause: unknown): never => {
    const { code } = ClusterError.from(cause, 'invalid-value');
    throw new ClusterError(code, escapeControls(`${path}: ${withoutCode(errorText(cause))}`), { cause });
  };
  const handle = await open(path).catch(throwWithPath);
  // `skipsFaults` makes the node store the valid points, and return the errors of the others.
  const importer = new Import(runtime, path, (points) =>
    write({ points, dryRun, skipsFaults: true, source: basename(path) }),
  );
  const progress = createProgress(runtime.terminal);
  // The survey is a first pass over the file, which detects its formats.
  const onSurvey = (line: number): void => progress(() => `checking the file, at line ${line}`);
  try {
    const products = await fetchProducts(runtime);
    await importer.read(await openReadingsFile(handle, { ...flags, products, onSurvey }), products);
  } catch (error) {
    const { readings } = importer.counts;
    if (!dryRun && readings > 0) {
      runtime.terminal.note(`${readings} readings are stored; a second import doubles nothing`);
    }
    throwWithPath(error);
  } finally {
    await handle.close();
  }
  const { readings, empty, bad } = importer.counts;
  if (bad > shownErrorsMax) runtime.terminal.note(`${bad - shownErrorsMax} more rows are bad`);
  const totals = [`${readings} readings ${dryRun ? 'would be stored' : 'stored'}`, `${bad} bad rows`];
  runtime.print(
    { ...importer.counts, dryRun },
    [...totals, ...(empty > 0 ? [`${empty} rows without a value`] : [])].join(', '),
  );
  if (bad > 0) throw new ClusterError('invalid-value', 'correct the bad rows and import the file again');
}

/** Fetches the product models. An account may lack the permission for them, so a failure is only a warning. */
function fetchProducts(runtime: GuestCommandRuntime): Promise<readonly ProductModel[]> {
  return listProducts(runtime).catch((error: unknown) => {
    const effect = 'the columns are not compared with the products, so their names, types and units do not apply';
    runtime.terminal.note(escapeControls(`warning: ${effect}: ${errorText(error)}`));
    return [];
  });
}

/** One import of a file. Batches are sent sequentially, so that the later of two rows with the same reading wins. */
class Import {
  readonly counts = { readings: 0, empty: 0, bad: 0 };
  readonly #runtime: CommandRuntime;
  readonly #path: string;
  readonly #write: (points: readonly HistoryPoint[]) => Promise<WriteResult>;
  /** Detects names and values that look like misspellings of earlier ones. */
  readonly #spellings = new Spellings();
  /** Warnings by product name. They are printed and removed at the product's first row. */
  readonly #warnings = new Map<string, readonly string[]>();
  #batch: { readonly line: number; readonly point: HistoryPoint }[] = [];
  #rowErrors: RowError[] = [];
  #batchWeight = 0;

  constructor(runtime: CommandRuntime, path: string, write: (points: readonly HistoryPoint[]) => Promise<WriteResult>) {
    this.#runtime = runtime;
    this.#path = path;
    this.#write = write;
  }

  async read(file: OpenedFile, products: readonly ProductModel[]): Promise<void> {
    const { terminal } = this.#runtime;
    const columnDescriptions = file.columns.flatMap(({ title, role }) => {
      if (role === 'unused') return [];
      // The role is what the column is used for. Show it only if the title does not already say it.
      return role === title.replace('_', '') ? title : `${title} (${role})`.trim();
    });
    terminal.note(escapeControls(`columns: ${columnDescriptions.join(', ')}`));
    for (const note of file.notes) terminal.note(escapeControls(note));
    this.#prepareWarnings(file, products);
    const progress = createProgress(terminal);
    for await (const rows of file.rows) {
      for (const row of rows) {
        if ('fault' in row) this.#rowErrors.push(row);
        else if ('skipped' in row) this.#note(row.line, `skipped a row of ${row.skipped}`);
        else if (row.point === undefined) this.counts.empty += 1;
        else this.#add(row.line, row.point);
        if (this.#batchWeight >= batchWeightMax || this.#rowErrors.length >= shownErrorsMax) await this.#send();
      }
      const fraction = file.progressAt(rows.at(-1)?.line ?? 0);
      // A pipe has no size, so its fraction is not finite and is omitted.
      progress(
        () => `${this.counts.readings} readings${fraction <= 1 ? `, ${Math.floor(fraction * 100)}% of the file` : ''}`,
      );
    }
    await this.#send();
  }

  #prepareWarnings({ columns }: OpenedFile, products: readonly ProductModel[]): void {
    for (const product of products) this.#warnings.set(product.name, describeSimilarProperties(columns, product));
  }

  #note(line: number, text: string): void {
    this.#runtime.terminal.note(escapeControls(`${this.#path}:${line}: ${text}`));
  }

  #add(line: number, parsed: HistoryPoint): void {
    try {
      const point = checkPoint(parsed);
      const product = point.device.slice(0, point.device.indexOf('/'));
      for (const warning of this.#warnings.get(product) ?? []) this.#runtime.terminal.note(escapeControls(warning));
      this.#warnings.delete(product);
      this.#checkSpelling(line, point);
      this.#batch.push({ line, point });
      this.#batchWeight += weighPoint(point);
    } catch (error) {
      this.#rowErrors.push({ line, fault: withoutCode(errorText(error)) });
    }
  }

  #checkSpelling(line: number, { device, properties }: HistoryPoint): void {
    const check = (what: string, text: string): void => {
      const warning = this.#spellings.add(what, text);
      if (warning !== undefined) this.#note(line, warning);
    };
    check('device', device);
    for (const [path, value] of Object.entries(properties)) {
      check('property', path);
      if (typeof value === 'string') check(`value of ${path}`, value);
    }
  }

  async #send(): Promise<void> {
    const [batch, rowErrors] = [this.#batch, this.#rowErrors];
    [this.#batch, this.#rowErrors, this.#batchWeight] = [[], [], 0];
    const result = batch.length === 0 ? undefined : await this.#write(batch.map(({ point }) => point));
    const refused = new Map(result?.faults.map(({ index, message }) => [index, message]));
    for (const [index, { line, point }] of batch.entries()) {
      const message = refused.get(index);
      if (message === undefined) this.counts.readings += Object.keys(point.properties).length;
      else rowErrors.push({ line, fault: message });
    }
    for (const { line, fault } of rowErrors.toSorted((one, other) => one.line - other.line)) {
      this.counts.bad += 1;
      if (this.counts.bad <= shownErrorsMax) this.#note(line, fault);
    }
  }
}
