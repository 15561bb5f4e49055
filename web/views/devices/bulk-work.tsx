import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { refresh } from '../../data/api.js';
import { numberToText } from '../../data/format.js';
import { saveFile } from '../../data/save-file.js';
import { Notice, Text } from '../../ui/basics.js';
import { type FormValues, onSubmit, useWork } from '../../ui/forms.js';
import { Table } from '../../ui/table.js';
import { countToText, Modal } from './parts.js';
import { failuresInRowMax, type Progress, runOnEach } from './run-on-each.js';

/** A signal that aborts when the component goes away, and a function that aborts it before. */
export function useStop(): { readonly signal: AbortSignal; readonly stop: () => void } {
  const [abort] = useState(() => new AbortController());
  useEffect(() => () => abort.abort(), []);
  return { signal: abort.signal, stop: () => abort.abort() };
}

const shownMax = 100;

interface BulkWorkProps<Item> {
  readonly items: readonly Item[];
  readonly work: (item: Item) => Promise<unknown>;
  readonly nameOf: (item: Item) => string;
  /** Says what has happened to the items that did not fail. */
  readonly describe: (done: number) => string;
  /** False for a work that often fails for many items in a row, such as a command to devices that are offline. */
  readonly givesUp?: boolean;
  readonly close: () => void;
}

function useProgress<Item>({ items, work, givesUp = true }: BulkWorkProps<Item>, signal: AbortSignal): Progress<Item> {
  const [shown, setShown] = useState<Progress<Item>>({ done: 0, failures: [], state: 'running' });
  useLayoutEffect(() => {
    const leaving = new AbortController();
    addEventListener('beforeunload', (event) => event.preventDefault(), { signal: leaving.signal });
    let shownMs = 0;
    const onProgress = (progress: Progress<Item>): void => {
      if (performance.now() - shownMs < 100) return;
      shownMs = performance.now();
      setShown(progress);
    };
    const run = async (): Promise<void> => {
      setShown(await runOnEach(items, work, { signal, onProgress, givesUp }));
      leaving.abort();
      refresh();
    };
    void run();
  }, []);
  return shown;
}

/** Runs a work on each item as soon as it is shown, with its progress, a way to stop, and each failure. */
export function BulkWork<Item>(props: BulkWorkProps<Item>): VNode {
  const { items, nameOf, describe, close } = props;
  const { signal, stop } = useStop();
  const { done, failures, state } = useProgress(props, signal);
  const button = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => button.current?.focus(), []);
  const tried = done + failures.length;
  const rest = `${countToText(items.length - tried)} ${items.length - tried === 1 ? 'was' : 'were'} not tried.`;
  const ends = {
    running: '',
    ended: '',
    stopped: `Stopped. ${rest}`,
    'gave-up': `Stopped after ${failuresInRowMax} failures in a row. ${rest}`,
  };
  const summary = [
    describe(done),
    failures.length === 0 ? '' : `${numberToText(failures.length)} failed.`,
    ends[state],
  ];
  return (
    <>
      {state === 'running' ? (
        <label class="field">
          {numberToText(tried)} of {numberToText(items.length)}
          <progress max={items.length} value={tried} />
        </label>
      ) : (
        <Notice tone={done === items.length ? 'good' : 'warn'} text={summary.filter(Boolean).join(' ')} />
      )}
      {failures.length > 0 && (
        <Table
          name="Failures"
          rows={failures.slice(0, shownMax)}
          columns={[
            ['Device', ({ item }) => nameOf(item)],
            ['Why it failed', ({ why }) => why, 'wide'],
          ]}
        />
      )}
      <div class="row end">
        {state !== 'running' && failures.length > 0 && (
          <button
            type="button"
            onClick={() =>
              saveFile(
                'failures.txt',
                failures.map(({ item, why }) => `${nameOf(item)}: ${why}\n`),
              )
            }
          >
            Save all failures
          </button>
        )}
        <button key="end" ref={button} type="button" onClick={state === 'running' ? stop : close}>
          {state === 'running' ? 'Stop' : 'Close'}
        </button>
      </div>
    </>
  );
}

/** What is done with each device of a selection. */
export interface BulkAction {
  readonly label: string;
  /** Says what will happen. */
  readonly question: string;
  /** Follows the number of devices, such as `disabled`. */
  readonly result: string;
  readonly isDangerous?: boolean;
  readonly givesUp?: boolean;
  readonly fields?: ComponentChildren;
  /** Throws if the form has a mistake. */
  readonly prepare: (values: FormValues) => (device: string) => Promise<unknown>;
}

/** Asks, and then works on each device. `onDone` hears of each device that did not fail. */
export function BulkDialog({
  action,
  devices,
  onDone,
  onClose,
}: {
  action: BulkAction;
  devices: readonly string[];
  onDone: (device: string) => void;
  onClose: () => void;
}): VNode {
  const { label, question, result, isDangerous, givesUp = true, fields, prepare } = action;
  const [begun, setBegun] = useState<{ readonly work: (device: string) => Promise<unknown> }>();
  const { error, start } = useWork();
  const names =
    devices.slice(0, 5).join(', ') + (devices.length > 5 ? ` and ${numberToText(devices.length - 5)} more` : '');
  return (
    <Modal title={`${label}: ${countToText(devices.length)}`} onClose={onClose}>
      {(close) =>
        begun === undefined ? (
          <form class="stack" onSubmit={onSubmit((values) => start(async () => setBegun({ work: prepare(values) })))}>
            <p>{question}</p>
            <p class="muted">
              <Text of={names} max={600} />
            </p>
            {fields}
            <Notice text={error} />
            <div class="row end">
              <button type="button" onClick={close}>
                Cancel
              </button>
              <button class={isDangerous === true ? 'danger' : 'primary'}>{label}</button>
            </div>
          </form>
        ) : (
          <BulkWork
            items={devices}
            work={(device) => begun.work(device).then(() => onDone(device))}
            nameOf={(device) => device}
            describe={(done) => `${countToText(done)} ${result}.`}
            givesUp={givesUp}
            close={close}
          />
        )
      }
    </Modal>
  );
}
