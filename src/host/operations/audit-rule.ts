import { isRecord } from '../../config/faults.js';
import { readField } from '../../base/errors.js';
import { toJson } from '../../base/plain-json.js';

/** A field of the input that says what is changed, or `at` for the node that a guest calls. A switch comes with its words for true and false. */
export type SubjectField<Name extends string = string> = Name | readonly [Name, string, string];

/** How the audit log shows an operation. It is only data, so that a node can record its guests without loading any operation. */
export interface AuditRule {
  /** Such as `streams/{stream}/append`. */
  readonly action: string;
  /** Only names, never values or passwords. */
  readonly subject: readonly SubjectField[];
  /** Programs and imports ask by the thousand, which must not push out the changes of administrators. */
  readonly isFrequent?: true;
  /** Programs repeat the same request all day, so a console records it once an hour, unless it lacks permission. */
  readonly isPolled?: true;
  /** The answer is a commit of resources, which says best what has changed. */
  readonly isCommit?: true;
  /** The method takes a name, or a list of names, in place of an object. For other methods a text is a mistake, and may hold a password. */
  readonly isBare?: true;
}

/** What was changed. A large commit has several texts, so that none of its changes is cut off. */
export type AuditSubject = string | readonly string[];

/** The characters of one text of a commit. With it, the largest commit does not fill the log that a node keeps. */
export const subjectPartMax = 2000;

const realCommits = new WeakMap<object, object>();

/** Returns `shown`, which is what a tenant may see of a commit. The audit log is for the operator, so it records `real` in its place. */
export function withRealCommit<Shown extends object>(shown: Shown, real: object): Shown {
  realCommits.set(shown, real);
  return shown;
}

/** Says what an operation changes. */
export function findSubject(rule: AuditRule, input: unknown, answer: unknown, at?: string): AuditSubject {
  const { subject, isCommit, isBare } = rule;
  if (isCommit === true && readField(answer, 'dryRun') === true) return 'dry run';
  if (isCommit === true && isRecord(answer)) return commitToSubject(realCommits.get(answer) ?? answer);
  const isSubject = isBare === true && (typeof input !== 'object' || Array.isArray(input));
  const values = isSubject ? [input] : subject.map((field) => (field === 'at' ? at : readSubject(input, field)));
  const text = joinTexts(values.flat());
  if (text !== '' || isCommit !== true) return text;
  // Refused documents may be unreadable or hold passwords, so only their files are named.
  const files = joinTexts([input].flat().map((source) => readField(source, 'file')));
  return files.slice(0, subjectPartMax) || 'resources';
}

function joinTexts(values: readonly unknown[]): string {
  return values.filter((value) => typeof value === 'string' && value !== '').join(' ');
}

/** The action with the values of the input in place of its braces. */
export function findAction({ action }: AuditRule, input: unknown): string {
  return action.replaceAll(/\{(\w+)\}/g, (_all, field: string) => fieldToText(input, field));
}

/** A field of an input that nobody has checked, as a text. */
export function fieldToText(input: unknown, field: string): string {
  const value = readField(input, field) ?? '';
  return typeof value === 'string' ? value : toJson(value);
}

function readSubject(input: unknown, field: SubjectField): unknown {
  if (typeof field !== 'string') return readField(input, field[0]) === true ? field[1] : field[2];
  const value = readField(input, field);
  return value === undefined || Array.isArray(value) ? value : fieldToText(input, field);
}

function commitToSubject(commit: object): readonly string[] {
  const changes = [readField(commit, 'changes')]
    .flat()
    .map((one) => `${fieldToText(one, 'action')} ${fieldToText(one, 'id')}`);
  const head = `revision ${fieldToText(commit, 'revision')}: `;
  const parts: string[] = [];
  let part = '';
  for (const change of changes) {
    if (part !== '' && head.length + part.length + change.length + 2 > subjectPartMax) {
      parts.push(part);
      part = '';
    }
    part += part === '' ? change : `, ${change}`;
  }
  return [...parts, part || 'no change'].map((one) => head + one);
}
