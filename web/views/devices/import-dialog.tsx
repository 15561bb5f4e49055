import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { DevicePutTrial } from '../../../src/features/devices/api.ts';
import { columnsToText } from '../../../src/features/devices/commands/device-columns.ts';
import { address } from '../../data/addresses.ts';
import { get, type Loaded, messageOf, post } from '../../data/api.ts';
import { bytesToText, numberToText } from '../../data/format.ts';
import { Notice, Show, Text } from '../../ui/basics.tsx';
import { Table } from '../../ui/table.tsx';
import { BulkWork } from './bulk-work.tsx';
import { checkInScope, type DeviceScope } from './device-scope.ts';
import { fileBytesMax, type ImportPlan, type ImportRow, readImportPlan } from './import-plan.ts';
import { Chips, countToText, Labelled, Modal } from './parts.tsx';
import { runOnEach } from './run-on-each.ts';

/** The dry-run result of one row. `note` lists the fields that would change, or says why the row is refused. */
interface DryRunRow extends Partial<ImportRow> {
  readonly line: number;
  readonly result: DevicePutTrial['result'] | 'refused';
  readonly note: string;
}

/** The parsed file, with the result of each row that was dry-run or could not be parsed. */
interface Preview extends ImportPlan {
  readonly trials: readonly DryRunRow[];
}

export interface ImportProps {
  readonly products: readonly string[];
  /** The initial choice of the product for rows that name none. Empty for no default. */
  readonly product: string;
  /** The devices to which the user's account is limited. */
  readonly scope: DeviceScope;
  readonly onClose: () => void;
}

/** Maximum number of rows that get a dry run. Each dry run is a request, and writes an entry to the audit log. */
const dryRunRowsMax = 500;
const previewRowsMax = 100;
/** Tone and label of each result. The order of the keys is the sort order of the preview. */
const badges = {
  refused: ['bad', 'refuse'],
  changed: ['warn', 'change'],
  added: ['good', 'add'],
  unchanged: ['', 'same'],
};

/**
 * Dialog that adds or updates many devices from a CSV or JSON lines file. The browser parses the file, and has a node
 * dry-run the first rows to preview what would change. After confirmation it sends one request for each row, and skips
 * those that the preview refused.
 */
export function ImportDialog({ products, product: initialProduct, scope, onClose }: ImportProps): VNode {
  const [file, setFile] = useState<File>();
  const [product, setProduct] = useState(initialProduct);
  const [isImporting, setImporting] = useState(false);
  const preview = usePreview(file, product, scope);
  const refused = new Set(preview.data?.trials.filter(({ result }) => result === 'refused').map(({ line }) => line));
  const rows = preview.data?.rows.filter(({ line }) => !refused.has(line)) ?? [];
  return (
    <Modal title="Import devices" onClose={onClose}>
      {(close) =>
        isImporting ? (
          <Importing rows={rows} skipped={refused.size} scope={scope} close={close} />
        ) : (
          <>
            <Labelled
              label="File"
              hint="CSV with a header such as product,id,password,site, or JSON lines. Other columns become settings if the product declares them, or else labels."
            >
              {(controlProps) => (
                <input
                  {...controlProps}
                  type="file"
                  onChange={({ currentTarget }) => setFile(currentTarget.files?.[0])}
                />
              )}
            </Labelled>
            <Labelled label="Product of rows that name none">
              {(controlProps) => (
                <select
                  {...controlProps}
                  value={product}
                  onInput={({ currentTarget }) => setProduct(currentTarget.value)}
                >
                  {[...new Set(['', initialProduct, ...products])].map((one) => (
                    <option key={one} value={one}>
                      {one || 'none'}
                    </option>
                  ))}
                </select>
              )}
            </Labelled>
            {file !== undefined && (
              <Show of={preview}>{(data) => <PreviewRows preview={data} products={products} />}</Show>
            )}
            <div class="row end">
              <button type="button" onClick={close}>
                Cancel
              </button>
              {rows.length > 0 && (
                <button type="button" class="primary" onClick={() => setImporting(true)}>
                  Import {countToText(rows.length)}
                </button>
              )}
            </div>
          </>
        )
      }
    </Modal>
  );
}

function usePreview(file: File | undefined, product: string, scope: DeviceScope): Loaded<Preview> {
  const [loaded, setLoaded] = useState<Loaded<Preview> & { readonly file?: File; readonly product?: string }>({});
  useEffect(() => {
    if (file === undefined) return undefined;
    const abort = new AbortController();
    const show = (result: Loaded<Preview>): void => {
      if (!abort.signal.aborted) setLoaded({ ...result, file, product });
    };
    readPreview(file, product, scope, abort.signal).then(
      (data) => show({ data }),
      (error: unknown) => show({ error: messageOf(error) }),
    );
    return () => abort.abort();
  }, [file, product]);
  return loaded.file === file && loaded.product === product ? loaded : {};
}

async function readPreview(file: File, product: string, scope: DeviceScope, signal: AbortSignal): Promise<Preview> {
  if (file.size > fileBytesMax) {
    throw new Error(`The file is larger than ${bytesToText(fileBytesMax)}. Use scalebus device import in a terminal.`);
  }
  const plan = await readImportPlan(new Uint8Array(await file.arrayBuffer()), product, await get(address('products')));
  const dryRunRows = plan.faults.map(({ line, fault }): DryRunRow => ({ line, result: 'refused', note: fault }));
  const tryRow = async (row: ImportRow): Promise<void> => {
    checkInScope(scope, row.device, false);
    const { result, changes } = await post('devices/try-put', { device: row.device, entry: row.entry });
    dryRunRows.push({ ...row, result, note: result === 'changed' ? changes.join(', ') : '' });
  };
  // `givesUp: false` tries every row, even after many consecutive failures.
  const { failures } = await runOnEach(plan.rows.slice(0, dryRunRowsMax), tryRow, { signal, givesUp: false });
  for (const { item, why } of failures) dryRunRows.push({ ...item, result: 'refused', note: why });
  return { ...plan, trials: dryRunRows.toSorted((one, other) => rank(one) - rank(other) || one.line - other.line) };
}

function rank({ result }: DryRunRow): number {
  return Object.keys(badges).indexOf(result);
}

function PreviewRows({ preview, products }: { preview: Preview; products: readonly string[] }): VNode {
  const { columns, rows, trials: dryRunRows } = preview;
  const count = (expected: DryRunRow['result']): string =>
    numberToText(dryRunRows.filter(({ result }) => result === expected).length);
  const untriedRowsText =
    rows.length > dryRunRowsMax
      ? ` ${countToText(rows.length - dryRunRowsMax, 'further row')} can be read, and are not compared with the cluster.`
      : '';
  const unknownProducts = [...preview.products].filter((name) => !products.includes(name));
  return (
    <>
      <Notice
        tone="info"
        text={`${count('added')} to add, ${count('changed')} to change, ${count('unchanged')} unchanged, ${count('refused')} to refuse.${untriedRowsText} Nothing is changed yet.`}
      />
      {unknownProducts.length > 0 && products.length > 0 && (
        <Notice
          tone="warn"
          text={`There is no model for the product ${unknownProducts.slice(0, 10).join(', ')}. Capital letters matter.`}
        />
      )}
      <Notice tone="warn" text={preview.warnings.join('\n')} />
      {columns.length > 0 && (
        <p class="muted">
          Columns: <Text of={columnsToText(columns)} max={2000} />
        </p>
      )}
      <Table
        name="Preview"
        rows={dryRunRows.slice(0, previewRowsMax)}
        empty="The file has no rows."
        columns={[
          ['Line', ({ line }) => line, 'right'],
          ['Will', ({ result }) => <span class={`badge ${badges[result][0]}`}>{badges[result][1]}</span>],
          ['Device', ({ device }) => device],
          ['Labels', ({ entry }) => <Chips of={Object.entries(entry?.labels ?? {})} shownMax={3} />],
          ['Secrets', ({ entry }) => Object.keys(entry?.secrets ?? {}).join(', ')],
          ['Note', ({ note }) => note, 'wide'],
        ]}
      />
      {dryRunRows.length > previewRowsMax && (
        <p class="muted">The first {previewRowsMax} are shown, refused rows first.</p>
      )}
    </>
  );
}

function Importing({
  rows,
  skipped,
  scope,
  close,
}: {
  rows: readonly ImportRow[];
  skipped: number;
  scope: DeviceScope;
  close: () => void;
}): VNode {
  const [counts] = useState({ added: 0, changed: 0, unchanged: 0 });
  const put = async ({ device, entry }: ImportRow): Promise<void> => {
    checkInScope(scope, device, false);
    const result = await post('devices/put', { device, entry });
    counts[result] += 1;
  };
  const describe = (): string => {
    const sums = Object.entries(counts).map(([what, count]) => `${numberToText(count)} ${what}`);
    return `${sums.join(', ')}${skipped === 0 ? '' : `, ${countToText(skipped, 'refused row')} left out`}.`;
  };
  return (
    <BulkWork
      items={rows}
      work={put}
      nameOf={({ line, device }) => `${device} in line ${line}`}
      describe={describe}
      close={close}
    />
  );
}
