import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { toJson } from '../../../src/base/plain-json.ts';
import type { DryRunEvent } from '../../../src/features/rules/rule-view.ts';
import { createLocalHost } from '../../../src/features/rules/cluster/local-host.ts';
import { runDryRun, type DryRunSetup } from '../../../src/features/rules/dry-run/rule-dry-run.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** What rules send for these events, and their failures, each as one line. Time begins at 0. */
export async function outputsOf(
  text: string,
  events: readonly DryRunEvent[],
  more: Partial<DryRunSetup> = {},
): Promise<string[]> {
  const lines: string[] = [];
  const { faults } = await runDryRun({
    sources: [{ file: 'rule.yaml', text }],
    language: {},
    host: createLocalHost({ clock: new Simulator({ seed: 1 }), logger: silentLogger }),
    events,
    nowMs: 0,
    waitMs: 3_600_000,
    cancel: { cancelled: false },
    onActivity: (entry) => {
      if (entry.kind === 'output') lines.push(`${entry.target} ${toJson(entry.value)}`);
      else if (entry.kind !== 'omitted' && ['failed', 'filtered'].includes(entry.outcome)) {
        lines.push(String(entry.why));
      }
    },
    ...more,
  });
  assert.deepEqual(faults, []);
  return lines;
}
