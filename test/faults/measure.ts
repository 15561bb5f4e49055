/** `npm run bench -- faults`: the trials of the fault tests, for their times. It takes the same variables. */
import { errorText } from '../../src/base/errors.ts';
import { faults } from './faults.ts';
import { findObstacle } from './machines.ts';
import { readPlan } from './plan.ts';
import { timesToText } from './times-table.ts';
import { type Measured, runTrial } from './trial-run.ts';

const withGoals = Object.entries(faults).flatMap(([name, { goalSeconds, goalSlowdown }]) =>
  (goalSeconds ?? goalSlowdown) === undefined ? [] : name,
);
// No wait is longer than its fault, so a fault lasts twice as long as the highest goal.
const defaults = { FAULT_NAMES: withGoals.join(), FAULT_SEEDS: '3', FAULT_SECONDS: '20' };
const measured: Measured[] = [];
// One at a time, because clusters side by side slow each other down.
for (const trial of readPlan({ ...defaults, ...process.env }).trials) {
  const obstacle = findObstacle(trial.fault.disk ?? 'memory');
  process.stderr.write(
    `${trial.name}, seed ${trial.seed}${obstacle === undefined ? '' : `, is skipped: ${obstacle}`}\n`,
  );
  if (obstacle !== undefined) continue;
  try {
    measured.push(...(await runTrial(trial)));
  } catch (error) {
    process.stderr.write(`${errorText(error)}\n`);
    process.exitCode = 1;
  }
}
process.stdout.write(`${timesToText(measured)}\n`);
