import { expectedOf } from '../../../config/field-errors.ts';
import { parsePattern } from '../../../base/topic.ts';
import { findReportPattern, reportEnd } from '../attributes/attribute-names.ts';
import { totalKinds, type TotalPlan } from '../machine/rule-plan.ts';
import { totalFields, totalResultFields, totalExpected } from '../options.ts';
import type { FileField } from './file-field.ts';
import type { RuleMap } from './plan-reader.ts';

/** Maximum number of results of a total. It equals the maximum number of aggregates of a window. */
const resultsMax = 64;

/**
 * Reads `total`, if the rule has it. A total aggregates the latest values of many devices at regular intervals, such as
 * the sum of `watts` per site, and the rest of the rule receives these results in place of the reports. `from` holds
 * the valid topic patterns of the rule.
 */
export function readTotal(rule: RuleMap, from: readonly string[]): TotalPlan | undefined {
  const fields = rule.optional('total')?.open(totalFields);
  if (fields === undefined) return undefined;
  const nonReportPattern = from
    .flatMap((text) => parsePattern(text))
    .find((one) => !one.text.endsWith(reportEnd) || findReportPattern(one) !== one.text);
  if (nonReportPattern !== undefined) {
    rule
      .required('from')
      .refuse(`the reports of devices for a total, such as /device/meter/*${reportEnd}`, nonReportPattern.text);
  }
  const properties = fields.required('properties');
  const what = expectedOf(totalFields.shape.properties);
  const entries = properties.entries(what);
  if (properties.isMap && (entries.length === 0 || entries.length > resultsMax)) {
    properties.refuse(`1 to ${resultsMax} ${what}`, String(entries.length));
  }
  const results = entries.slice(0, resultsMax).map(([name, field]) => readResult(name, field));
  const paths = [...new Set(results.map(({ path }) => path))];
  // No default suits both a dead device and one that reports only changes. A rule that already runs has no limit.
  const needsMaxAge = properties.scope.fileSettings.isDraft === true;
  return {
    from,
    label: fields.get('byLabel'),
    paths: paths.map((path) => ({
      path,
      needsNumber: results.some((one) => one.path === path && one.kind !== 'count'),
    })),
    results: results.map(({ name, kind, path }) => ({ name, kind, index: paths.indexOf(path) })),
    maxAgeMs: needsMaxAge
      ? fields.required('maxAge').read(totalFields.shape.maxAge)
      : (fields.get('maxAge') ?? Infinity),
    everyMs: fields.get('every'),
  };
}

function readResult(
  name: string,
  field: FileField,
): { readonly name: string; readonly kind: (typeof totalKinds)[number]; readonly path: string } {
  const fields = field.open(totalResultFields);
  const kind = totalKinds.find((one) => fields.optional(one) !== undefined);
  if (field.isMap && field.entries(totalExpected).length !== 1) field.refuse(totalExpected, 'none or several');
  else if (field.isMap && kind === undefined) field.refuse(totalExpected, 'no path');
  if (kind === undefined) return { name, kind: 'count', path: '' };
  const path = fields.required(kind).literal(totalExpected).trim();
  if (/^(?:value\.properties|latest)\./.test(path)) fields.required(kind).refuse(totalExpected, 'an expression');
  return { name, kind, path };
}
