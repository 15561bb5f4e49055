import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { timeToText } from '../../data/format.ts';
import { linkWith, parameter } from '../../data/routing.ts';
import { Dialog, type FormValues } from '../../ui/forms.tsx';
import {
  findLengthMs,
  findSpan,
  type Move,
  moveRange,
  spanToRange,
  type TimeRange,
  toLocalInput,
} from './time-range.ts';

const presets = ['5m', '1h', '24h', '7d', '30d'];
const buttons: readonly (readonly [Move, label: string, sign: string])[] = [
  ['earlier', 'Earlier', '←'],
  ['out', 'Zoom out', '−'],
  ['in', 'Zoom in', '+'],
  ['later', 'Later', '→'],
];

/**
 * Reads the time range from the URL, and falls back to the given default if it is missing or invalid.
 */
export function readRange(defaultRange: string): TimeRange {
  const urlRange = { from: parameter('from'), to: parameter('to') };
  return findSpan(urlRange, Date.now()) === undefined ? { from: defaultRange, to: '' } : urlRange;
}

/**
 * Navigates to another time range. It resets the aggregation period (`every`) and the pagination cursor (`after`),
 * which applied to the old range.
 */
export function goToRange(range: TimeRange): void {
  location.hash = linkWith({ ...range, every: '', after: '' });
}

/** Zooms or shifts the time range in the URL. */
export function goBy(move: Move, defaultRange: string): void {
  goToRange(moveRange(readRange(defaultRange), move, Date.now()));
}

/**
 * Controls for the time range of charts and past alarms. The range is stored in the URL: `from` is a date or a duration
 * before now, and `to` is a date or empty for now. `usual` is the default duration, such as `24h`.
 */
export function RangeBar({ usual: defaultRange }: { usual: string }): VNode {
  const range = readRange(defaultRange);
  const [dialogRange, setDialogRange] = useState<readonly [from: string, to: string]>();
  const { fromMs = 0, toMs = 0 } = findSpan(range, Date.now()) ?? {};
  const isPreset = range.to === '' && presets.includes(range.from);
  const isRelative = range.to === '' && findLengthMs(range.from) !== undefined;
  const text = isRelative
    ? `The last ${range.from}`
    : `${timeToText(fromMs)} to ${range.to === '' ? 'now' : timeToText(toMs)}`;
  return (
    <div class="row" role="group" aria-label="Range of time">
      <div class="joined">
        {presets.map((from) => (
          <a
            key={from}
            class="button"
            aria-current={isPreset && from === range.from}
            href={linkWith({ from, to: '', every: '', after: '' })}
          >
            {from}
          </a>
        ))}
        <button
          aria-haspopup="dialog"
          aria-current={!isPreset}
          onClick={() => setDialogRange([toLocalInput(fromMs), toLocalInput(toMs)])}
        >
          Other range
        </button>
      </div>
      <div class="joined">
        {buttons.map(([move, label, sign]) => (
          <button key={move} aria-label={label} title={label} onClick={() => goBy(move, defaultRange)}>
            {sign}
          </button>
        ))}
      </div>
      <span class="muted" role="status">
        {isPreset ? '' : text}
      </span>
      {dialogRange !== undefined && (
        <Dialog
          label="Show the range"
          question="The times are those of this computer."
          run={applyRange}
          onClose={() => setDialogRange(undefined)}
        >
          <label class="field">
            From
            <input name="from" type="datetime-local" step="1" required defaultValue={dialogRange[0]} />
          </label>
          <label class="field">
            To
            <input name="to" type="datetime-local" step="1" required defaultValue={dialogRange[1]} />
          </label>
        </Dialog>
      )}
    </div>
  );
}

async function applyRange({ from = '', to = '' }: FormValues): Promise<void> {
  const span = findSpan({ from, to }, Date.now());
  if (span === undefined) throw new Error('The range must begin before its end.');
  goToRange(spanToRange(span));
}
