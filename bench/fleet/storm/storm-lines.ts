/** Turns the run of one system into result lines, with one case for each phase. */
import { toStormCase } from '../../goals.ts';
import type { Sheet } from '../../harness/sheet.ts';
import type { PhaseFigures } from './measure-phase.ts';
import type { PhaseName, StormOptions, SystemName } from './storm-options.ts';

/** What is known of a system so far. It is filled during the run, so that a failure keeps the earlier phases. */
export interface StormResult {
  readonly phases: Map<PhaseName, PhaseFigures>;
  /** Missing until the acknowledged reports were searched. */
  losses?: { readonly lostReports: number; readonly lostSessions: number };
  /** Why the phases without figures have none. */
  absence?: { readonly kind: 'skipped' | 'failed'; readonly why: string };
}

/** The earlier phases and the limit influence a figure, so the page names them. */
export function describeStorm({ phases, spreadMs, limitMs }: StormOptions): string {
  return `one run of ${phases.join(', ')}, with arrivals within ${spreadMs / 1000} s and a limit of ${limitMs / 1000} s`;
}

export function addStormLines(sheet: Sheet, system: SystemName, result: StormResult, options: StormOptions): void {
  const peer = system === 'release' ? 'scalebus-release' : system;
  const { losses, absence = { kind: 'skipped', why: 'it has no such phase' } } = result;
  const error = system === 'scalebus' ? findLossError(result) : undefined;
  for (const phase of options.phases) {
    const [name, figures] = [toStormCase(options, phase), result.phases.get(phase)];
    if (figures === undefined) sheet.addAbsent(absence.kind, name, peer, absence.why);
    else if (error !== undefined) sheet.addAbsent('failed', name, peer, error);
    else sheet.addFigures(name, peer, withHeadings(figures, losses), 1);
  }
}

/** The times of scalebus count only if it has kept its guarantee. For another system, a loss is one more figure. */
function findLossError({ losses, absence }: StormResult): string | undefined {
  if (losses === undefined) return `its reports were not checked: ${absence?.why ?? ''}`;
  const { lostReports, lostSessions } = losses;
  return lostReports + lostSessions === 0 ? undefined : `it lost ${lostReports} reports and ${lostSessions} sessions`;
}

function withHeadings(figures: PhaseFigures, losses: StormResult['losses']): Record<string, number> {
  return {
    ...(figures.servedS !== undefined && { 'served s': figures.servedS }),
    'served %': figures.servedPercent,
    'length s': figures.lengthS,
    'CPU s': figures.cpuS,
    'p99 ms': figures.p99Ms,
    'peak MiB': figures.memoryMiB,
    dropped: figures.dropped,
    ...(losses !== undefined && {
      'reports lost in the run': losses.lostReports,
      'sessions lost in the run': losses.lostSessions,
    }),
  };
}
