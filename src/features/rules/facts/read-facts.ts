import type { TopicPattern } from '../../../base/topic.js';
import type { ReportFault, TextPlace } from '../../../expression/api.js';
import type { OfferedFacts } from '../../../expression/expression-compiler.js';
import { factTypes, findReportPattern } from './fact-names.js';

/** What a rule reads of the device of an event. */
export interface FactsPlan {
  /** Empty if it reads nothing. */
  readonly names: readonly string[];
  /** The patterns of the reports of its devices. */
  readonly reports: readonly string[];
}

const noFacts: FactsPlan = { names: [], reports: [] };

/** Collects the facts that the expressions of one rule use. */
export class FactsReader implements OfferedFacts {
  readonly types = factTypes;
  readonly used: Map<string, TextPlace> = new Map();

  /** To be called after all expressions were compiled. `stepNames` have a value in each step, so they would hide a fact. */
  finish(patterns: readonly TopicPattern[], stepNames: readonly string[], report: ReportFault): FactsPlan {
    if (this.used.size === 0) return noFacts;
    const reports = patterns.map((pattern) => findReportPattern(pattern));
    const hasDevices = reports.length > 0 && !reports.includes(undefined);
    for (const [name, place] of this.used) {
      if (!hasDevices) {
        report(place, `a "from" below /device/{product}/{device} in a rule that reads ${name}`, 'other topics');
      } else if (stepNames.includes(name)) {
        report(place, `another name for the step ${name}, because this reads ${name} of the device`, 'both');
      }
    }
    return { names: [...this.used.keys()], reports: [...new Set(reports.filter((one) => one !== undefined))] };
  }
}
