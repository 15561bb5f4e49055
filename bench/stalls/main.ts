/**
 * The longest turn of the event loop, in CPU time, while one stranger or account sends the largest things that a node with a heap of 256 MB takes.
 * Names of groups choose some of them. A smoke run only checks the answers, for small inputs.
 * It exits with an error if a node ends, a case does not end, or an answer is wrong.
 */
import assert from 'node:assert/strict';
import { leaseRequestMs, leaseMs } from '../../src/state/placement/machine/lease.ts';
import type { ProgramGoal } from '../harness/program-lines.ts';
import { api, browsers, edge, forwarded, templates, yaml } from './accounts.ts';
import { configured } from './configured.ts';
import { converted } from './converted.ts';
import { crowds } from './crowds.ts';
import { ends } from './ends.ts';
import { expressions } from './expressions.ts';
import { fans } from './fans.ts';
import { files } from './files.ts';
import { applies, cancels, readers } from './heap.ts';
import { history } from './history.ts';
import { keptCommands } from './kept-commands.ts';
import { passed } from './passed.ts';
import { patterns, products, rules } from './resources.ts';
import { returned } from './returned.ts';
import { endIdleProcesses, Rig, type Row } from './rig.ts';
import { ruleStates } from './rule-states.ts';
import { fullSlot, retained, sessions, slots } from './sessions.ts';
import { statements } from './statements.ts';
import { frames, logins, ports } from './strangers.ts';
import { tenants } from './tenants.ts';

/** For what a stranger or a tenant can cause. */
const goalMs = 100;
/** Edges and operators are trusted, but their input must not cost a lease. The shortest one has this time left when it is renewed. */
const trustedGoalMs = leaseMs - leaseRequestMs;
const withProgram = { readers, passed, returned, converted, expressions, cancels, applies, crowds };
const groups = {
  ports,
  ends,
  frames,
  files,
  logins,
  edge,
  forwarded,
  yaml,
  rules,
  tenants,
  products,
  patterns,
  sessions,
  retained,
  slots,
  templates,
  api,
  browsers,
  filters: fullSlot,
  fans,
  history,
  configured,
  states: ruleStates,
  kept: keptCommands,
  statements,
  ...withProgram,
};
const trusted: readonly string[] = [
  'edge',
  'forwarded',
  'configured',
  'states',
  'statements',
  'passed',
  'returned',
  'converted',
  'expressions',
] satisfies (keyof typeof groups)[];
const words = process.argv.slice(2);
const names = words.filter((word) => !word.startsWith('-') && Object.hasOwn(groups, word));
const isSmoke = words.includes('--smoke');
const toGoalMs = (group: string): number => (trusted.includes(group) ? trustedGoalMs : goalMs);
const judge = (group: string, { turnMs }: Row): string => (turnMs <= toGoalMs(group) ? 'met' : 'missed');
const rows: (Row & { readonly group: string; readonly goal: string })[] = [];
const goals: ProgramGoal[] = [];
const failed: string[] = [];
for (const [group, run] of Object.entries(groups)) {
  if (names.length > 0 && !names.includes(group)) continue;
  const rig = new Rig(isSmoke, Object.hasOwn(withProgram, group));
  try {
    await run(rig, await rig.startNode());
    assert.ok(rig.rows.length > 0, 'it has run no case');
  } catch (error) {
    console.error(`the group ${group} has failed:`, error);
    failed.push(group);
  } finally {
    await rig.stop(failed.includes(group));
  }
  for (const row of rig.rows) rows.push({ group, ...row, goal: isSmoke ? 'not judged' : judge(group, row) });
  if (!isSmoke) goals.push(...listGoals(group, rig.rows));
}
await endIdleProcesses();
const missed = rows.filter(({ goal }) => goal === 'missed').length;
if (!words.includes('--json') && !isSmoke) console.table(rows);
const summary = isSmoke
  ? `${rows.length} cases got the right answers`
  : `${missed} of ${rows.length} cases missed their goal of ${goalMs} ms, or ${trustedGoalMs} ms for edges`;
const result = words.includes('--json')
  ? JSON.stringify({ bench: 'stalls', goalMs, rows: rows.map(({ goal: _goal, ...row }) => row), goals, missed, failed })
  : `${summary}. Failed groups: ${failed.join(', ') || 'none'}.`;
// A failed case leaves its sockets open.
process.stdout.write(`${result}\n`, () => process.exit(failed.length > 0 ? 1 : 0));

/** The page judges the longest turn of each group, and each turn that misses the goal. */
function listGoals(group: string, all: readonly Row[]): ProgramGoal[] {
  return all
    .toSorted((left, right) => right.turnMs - left.turnMs)
    .filter(({ turnMs }, at) => at === 0 || turnMs > toGoalMs(group))
    .map(({ name, turnMs }) => ({
      name: `${group}: ${name}`,
      metric: 'turnMs',
      value: turnMs,
      atMost: toGoalMs(group),
    }));
}
