/** Badges and progress bars for the console's pages about rollouts, which are firmware updates of many devices. */
import type { VNode } from 'preact';
import type { RolloutDeviceState, RolloutState, RolloutStatus } from '../../../src/features/rollouts/api.ts';
import { numberToText } from '../../data/format.ts';

/**
 * The badge colour of each state. A rollout is `halted` after too many failures. A device is `ordered` once it was told
 * to update, and `absent` if it is offline before that.
 */
const tones: Readonly<Record<RolloutState | RolloutDeviceState, string>> = {
  running: 'info',
  paused: 'warn',
  halted: 'bad',
  cancelled: '',
  done: 'good',
  failed: 'bad',
  ordered: 'info',
  downloading: 'info',
  installing: 'info',
  waiting: '',
  absent: '',
  skipped: '',
};

/** The state of a rollout or of one of its devices. */
export function StateBadge({ of }: { of: RolloutState | RolloutDeviceState }): VNode {
  return <span class={`badge ${tones[of]}`}>{of}</span>;
}

/** Counts the devices that have been sent the message to update (an order), and have not finished the update. */
export function countOpen({ devices }: RolloutStatus): number {
  return devices.ordered + devices.downloading + devices.installing;
}

/** A stacked bar with a caption. The bar is hidden from screen readers, because it only repeats `text`. */
export function StackedBar({
  parts,
  total,
  text,
}: {
  parts: readonly (readonly [tone: string, count: number])[];
  total: number;
  text: string;
}): VNode {
  return (
    <span class="shares">
      <span aria-hidden="true">
        {parts.map(
          ([tone, count]) => count > 0 && <i key={tone} class={tone} style={{ width: `${(100 * count) / total}%` }} />,
        )}
      </span>
      {text}
    </span>
  );
}

/** Shows how many devices of a rollout are done, have failed, or are updating. */
export function Progress({ of }: { of: RolloutStatus }): VNode {
  const { done, failed } = of.devices;
  return (
    <StackedBar
      parts={[
        ['good', done],
        ['bad', failed],
        ['info', countOpen(of)],
      ]}
      total={of.total}
      text={`${numberToText(done)} of ${numberToText(of.total)} done`}
    />
  );
}
