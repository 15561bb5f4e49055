import type { VNode } from 'preact';
import { timeToText } from '../../data/format.ts';
import { Notice } from '../../ui/basics.tsx';
import { splitNotes } from './chart-marks.ts';

/**
 * Shows the warnings (`notes`) that came with a query of the stored device history. A gap is a time span in which
 * readings may be missing. Every restart leaves one, so the gaps are collapsed into one line, which starts expanded
 * only if data was lost.
 */
export function HistoryNotes({ notes }: { notes: readonly string[] | undefined }): VNode {
  const { gaps, unlistedGapCount: unlisted, others } = splitNotes(notes);
  const count = gaps.length + unlisted;
  const hasLoss = gaps.some(({ why }) => why.includes('was lost'));
  return (
    <>
      <Notice tone="warn" text={others.join('\n')} />
      {count > 0 && (
        <details class="history-gaps" open={hasLoss}>
          <summary>The history has {count === 1 ? 'a gap' : `${count} gaps`} in this range.</summary>
          {unlisted > 0 && <p>These are the last {gaps.length}. Choose an earlier range for the others.</p>}
          {gaps.map(({ fromMs, toMs, why }, at) => (
            <p key={at}>
              {timeToText(fromMs)} to {timeToText(toMs)}: {why}
            </p>
          ))}
        </details>
      )}
    </>
  );
}
