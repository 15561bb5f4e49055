import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { ClusterError } from '../../src/base/errors.ts';
import type { CommandRuntime } from '../../src/host/commands/command.ts';
import { showReports } from '../../src/state/resources/commands/show-commit.ts';
import { checkHealth } from '../../src/state/resources/operations.ts';
import type { SimCluster } from '../../src/testing/sim-cluster.ts';
import { listProblems } from '../../web/data/list-problems.ts';

/** What an operator sees. */
export interface Health {
  /** The output of `status --check`, without the single points of failure. */
  readonly printed: string;
  readonly fails: boolean;
  /** The problems on the Overview of the console. */
  readonly problems: string;
  /** Each check that is not 0 in the metrics of some node, such as `disk 2`. */
  readonly levels: readonly string[];
}

/** Asks the node `a`. The nodes need metrics. */
export async function readHealth(cluster: SimCluster): Promise<Health> {
  const reports = await cluster.settle(cluster.node('a').resources.status());
  const lines: unknown[] = [];
  const work: Pick<CommandRuntime, 'print' | 'hint'> = {
    print: (_value, shown) => void lines.push(shown),
    hint: (line) => void lines.push(line),
  };
  let fails = false;
  try {
    showReports(work, reports, 'not ready');
    checkHealth(reports);
  } catch (error) {
    assert.ok(error instanceof ClusterError, String(error));
    fails = true;
  }
  const metrics = cluster.running.map((name) => cluster.node(name).metricsText()).join('');
  assert.match(metrics, /^scalebus_health/m);
  return {
    printed: stripVTControlCharacters(lines.flat().join('\n')).replace(/What one failure[^]*/, ''),
    fails,
    problems: listProblems(reports, [])
      .map(({ text }) => text)
      .join('\n'),
    levels: Array.from(metrics.matchAll(/^scalebus_health\{check="(.+)"\} ([^0])$/gm), (found) =>
      found.slice(1).join(' '),
    ),
  };
}
