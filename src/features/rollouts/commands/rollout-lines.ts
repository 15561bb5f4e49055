import { escapeControls } from '../../../base/log-text.ts';
import type { RolloutDevice, RolloutStatus } from '../api.ts';

/** One line with the progress of a rollout. */
export function statusToLine({ name, version, state, reason, wave, waves, total, devices }: RolloutStatus): string {
  const { done, ...others } = devices;
  const counts = Object.entries(others).flatMap(([word, count]) => (count === 0 ? [] : [`${count} ${word}`]));
  const progress = [`${done} of ${total} done`, ...counts].join(', ');
  return escapeControls([name, version, state, `wave ${wave} of ${waves}`, progress, reason ?? []].flat().join('  '));
}

/** One line for a device of a rollout. */
export function deviceToLine({ device, state, percent, reason }: RolloutDevice): string {
  return escapeControls([device, state, percent === undefined ? [] : `${percent}%`, reason ?? []].flat().join('  '));
}
