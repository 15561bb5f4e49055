/** Lets the last release take part in a case, beside this code and nobody else. */
import { join } from 'node:path';
import { buildRelease, findObstacle, previousRelease } from '../../test/compatibility/previous-release.ts';
import type { Entry } from '../contender.ts';
import type { MeasureOptions, Run } from '../harness/run.ts';

/** The name of the last release as a contender. */
export const released: string = `scalebus-${previousRelease.version}`;

/** Chooses this code and the release. Where the release cannot be built, the run says why. */
export function chooseReleased(run: Run): MeasureOptions {
  const obstacle = run.options.smoke ? 'a smoke run builds no release' : findObstacle();
  if (obstacle !== undefined) run.say(`${released} is left out: ${obstacle}`);
  const takesPart = ({ name }: Entry): boolean => name === 'scalebus' || (name === released && obstacle === undefined);
  return { also: [released], takesPart };
}

/** Gives the entry of the release its package, which is built on first use. */
export function withPackage(entry: Entry): Entry {
  return entry.name === released ? { ...entry, variant: join(buildRelease(), 'dist/index.js') } : entry;
}
