import { useEffect, useState } from 'preact/hooks';
import type { RuleActivity } from '../../../src/features/rules/rule-view.ts';
import { address } from '../../data/addresses.ts';
import { follow, messageOf, useVisible } from '../../data/api.ts';
import { addToTally, type Tally } from './step-counts.ts';

/**
 * The live counts of a running rule. `tally` says how often each outcome has occurred, for incoming events and for each
 * step, and has a few recent examples.
 */
export interface LiveTally {
  readonly tally: Tally;
  /** Time at which the counting began. Undefined until a node responds. */
  readonly sinceMs?: number;
  /** True if some activity was skipped and not counted. */
  readonly isPartial?: boolean;
  readonly error?: string;
}

/**
 * Subscribes to the activity of the running rule `name`, so that the rule editor can show live counts on each step. It
 * runs only while the tab is visible. The counts restart on each reconnect, and whenever `version` (the rule's stored
 * text) changes. Does nothing if `name` is empty.
 */
export function useLiveTally(name: string, version: string): LiveTally {
  const [live, setLive] = useState<LiveTally>({ tally: new Map() });
  // Incremented to rerun the effect, which reconnects.
  const [attempt, setAttempt] = useState(0);
  const isOn = useVisible() && name !== '';
  useEffect(() => {
    if (!isOn) return undefined;
    const abort = new AbortController();
    // Activity is collected here and applied four times per second, to limit the number of renders.
    const pendingActivity: RuleActivity[] = [];
    const timer = setInterval(() => {
      const added = pendingActivity.splice(0);
      if (added.length === 0) return;
      const hasGap = added.some(({ kind }) => kind === 'omitted');
      setLive((old) => ({ ...old, tally: addToTally(old.tally, added), isPartial: old.isPartial === true || hasGap }));
    }, 250);
    const retry = (error: string, pauseMs: number): void => {
      if (abort.signal.aborted) return;
      setLive({ tally: new Map(), error });
      setTimeout(() => abort.signal.aborted || setAttempt(attempt + 1), pauseMs);
    };
    follow(address('rules/live', { name, summary: true }), abort.signal, (event, json) => {
      if (event === 'open') setLive({ tally: new Map(), sinceMs: Date.now() });
      if (event === 'activity') pendingActivity.push(JSON.parse(json));
      if (event === 'left-out') setLive((old) => ({ ...old, isPartial: true }));
    }).then(
      () => retry('', 1000),
      (error: unknown) => retry(messageOf(error), 5000),
    );
    return () => {
      abort.abort();
      clearInterval(timer);
    };
  }, [name, version, isOn, attempt]);
  return live;
}
