import type { TopicPattern } from '../../../base/topic.ts';
import type { ReportError, SourcePosition } from '../../../expression/api.ts';
import type { OptionalAttributes } from '../../../expression/expression-compiler.ts';
import { attributeTypes, findReportPattern } from './attribute-names.ts';

/** The device attributes that a rule reads. */
export interface AttributesPlan {
  /** The names of the attributes. Empty if the rule reads none. */
  readonly names: readonly string[];
  /** The topic patterns for the reports of the rule's devices. */
  readonly reports: readonly string[];
}

const noAttributes: AttributesPlan = { names: [], reports: [] };

/**
 * Finds out, while a rule is compiled, which device attributes (`labels`, `settings`, `wanted`, `latest`) it needs, so
 * that the running rule loads only those. The expression compiler offers the names in `types` as variables, and records
 * each one that an expression reads in `firstUses`, with its position.
 */
export class AttributesReader implements OptionalAttributes {
  readonly types = attributeTypes;
  readonly firstUses: Map<string, SourcePosition> = new Map();

  /**
   * Call it after all expressions have been compiled. A name in `stepNames` is an error if it is also used as an
   * attribute, because the step's result would shadow it.
   */
  finish(patterns: readonly TopicPattern[], stepNames: readonly string[], report: ReportError): AttributesPlan {
    if (this.firstUses.size === 0) return noAttributes;
    const reports = patterns.map((pattern) => findReportPattern(pattern));
    const hasDevices = reports.length > 0 && !reports.includes(undefined);
    for (const [name, position] of this.firstUses) {
      if (!hasDevices) {
        report(position, `a "from" below /device/{product}/{device} in a rule that reads ${name}`, 'other topics');
      } else if (stepNames.includes(name)) {
        report(position, `another name for the step ${name}, because this reads ${name} of the device`, 'both');
      }
    }
    return { names: [...this.firstUses.keys()], reports: [...new Set(reports.filter((one) => one !== undefined))] };
  }
}
