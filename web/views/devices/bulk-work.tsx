/**
 * The dialogs with which the console changes many devices at once, for an action on the selected devices and for an
 * import. The browser sends separate requests for each device, so the work can partly fail, and it ends if the page is
 * closed.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { refresh } from '../../data/api.ts';
import { numberToText } from '../../data/format.ts';
import { saveFile } from '../../data/save-file.ts';
import { Notice, Text } from '../../ui/basics.tsx';
import { type FormValues, onSubmit, useWork } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { countToText, Modal } from './parts.tsx';
import { failuresInRowMax, type Progress, runOnEach } from './run-on-each.ts';

/** Returns a signal that aborts when the component unmounts or when `stop` is called. */
export function useStop(): { readonly signal: AbortSignal; readonly stop: () => void } {
  const [abort] = useState(() => new AbortController());
  useEffect(() => () => abort.abort(), []);
  return { signal: abort.signal, stop: () => abort.abort() };
}

/** Maximum number of failures in the table. The saved file has all of them. */
const shownFailuresMax = 100;

interface BulkWorkProps<Item> {
  readonly items: readonly Item[];
  readonly work: (item: Item) => Promise<unknown>;
  readonly nameOf: (item: Item) => string;
  /** Returns the summary for the items that succeeded, given their number. */
  readonly describe: (done: number) => string;
  /**
   * Whether to stop after `failuresInRowMax` consecutive failures. Set it to false if those are expected, as for a
   * command to offline devices.
   */
  readonly givesUp?: boolean;
  readonly close: () => void;
}

/**
 * Starts the work on mount and returns its progress, updated at most every 100 ms. Until the work ends, the browser
 * warns before the page is closed.
 */
function useProgress<Item>({ items, work, givesUp = true }: BulkWorkProps<Item>, signal: AbortSignal): Progress<Item> {
  const [displayedProgress, setDisplayedProgress] = useState<Progress<Item>>({
    done: 0,
    failures: [],
    state: 'running',
  });
  useLayoutEffect(() => {
    const unloadWarning = new AbortController();
    addEventListener('beforeunload', (event) => event.preventDefault(), { signal: unloadWarning.signal });
    let lastUpdateMs = 0;
    const onProgress = (progress: Progress<Item>): void => {
      if (performance.now() - lastUpdateMs < 100) return;
      lastUpdateMs = performance.now();
      setDisplayedProgress(progress);
    };
    const run = async (): Promise<void> => {
      setDisplayedProgress(await runOnEach(items, work, { signal, onProgress, givesUp }));
      unloadWarning.abort();
      refresh();
    };
    void run();
  }, []);
  return displayedProgress;
}

/** Runs `work` on each item as soon as it is mounted. Shows the progress, a Stop button and the failures. */
export function BulkWork<Item>(props: BulkWorkProps<Item>): VNode {
  const { items, nameOf, describe, close } = props;
  const { signal, stop } = useStop();
  const { done, failures, state } = useProgress(props, signal);
  const button = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => button.current?.focus(), []);
  const tried = done + failures.length;
  const untriedText = `${countToText(items.length - tried)} ${items.length - tried === 1 ? 'was' : 'were'} not tried.`;
  const endMessages = {
    running: '',
    ended: '',
    stopped: `Stopped. ${untriedText}`,
    'gave-up': `Stopped after ${failuresInRowMax} failures in a row. ${untriedText}`,
  };
  const summary = [
    describe(done),
    failures.length === 0 ? '' : `${numberToText(failures.length)} failed.`,
    endMessages[state],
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
          rows={failures.slice(0, shownFailuresMax)}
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

/** An action that is applied to each selected device. */
export interface BulkAction {
  readonly label: string;
  /** Confirmation message that says what will happen. */
  readonly question: string;
  /** Words that follow the number of devices in the summary, such as `disabled`. */
  readonly result: string;
  readonly isDangerous?: boolean;
  readonly givesUp?: boolean;
  readonly fields?: ComponentChildren;
  /** Reads the form, and returns the function to run for each device. Throws if the form is invalid. */
  readonly prepare: (values: FormValues) => (device: string) => Promise<unknown>;
}

/** Shows a confirmation dialog, then runs the action on each device. Calls `onDone` for each device that succeeded. */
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
  const [running, setRunning] = useState<{ readonly work: (device: string) => Promise<unknown> }>();
  const { error, start } = useWork();
  const names =
    devices.slice(0, 5).join(', ') + (devices.length > 5 ? ` and ${numberToText(devices.length - 5)} more` : '');
  return (
    <Modal title={`${label}: ${countToText(devices.length)}`} onClose={onClose}>
      {(close) =>
        running === undefined ? (
          <form class="stack" onSubmit={onSubmit((values) => start(async () => setRunning({ work: prepare(values) })))}>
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
            work={(device) => running.work(device).then(() => onDone(device))}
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
