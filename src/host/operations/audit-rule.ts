import { isRecord } from '../../config/field-errors.ts';
import { readField } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';

/**
 * One part of the subject of an audit entry, which says what was changed. It is one of:
 * - The name of an input field, whose value is recorded.
 * - The special name `at`, which records the node to which the command is addressed.
 * - `[field, word for true, word for false]` for a boolean input field, which records one of the two words.
 */
export type SubjectField<Name extends string = string> = Name | readonly [Name, string, string];

/**
 * Describes how the audit log records an operation: as an action, and a subject that names what was changed. It is
 * plain data, so that a node can audit the calls of its guests (programs that connect without joining, such as the
 * command line) without loading any operation.
 */
export interface AuditRule {
  /** The name of the action, such as `streams/{stream}/append`. */
  readonly action: string;
  /** The input fields to record. Only names, never values or passwords. */
  readonly subject: readonly SubjectField[];
  /**
   * Programs and imports send this request by the thousand, so its entries must not evict the changes of
   * administrators.
   */
  readonly isFrequent?: true;
  /** One action can take thousands of pages, so a request that continues one with `after` counts as frequent. */
  readonly isPaged?: true;
  /**
   * Programs repeat the same request all day, so a console records it only once an hour, unless permission is denied.
   */
  readonly isPolled?: true;
  /**
   * The operation, such as `apply`, changes the cluster's configuration documents (resources), and returns that change
   * as a *commit*. The subject is then the commit's revision and list of changes, instead of the input.
   */
  readonly isCommit?: true;
  /**
   * The whole input is a name, or a list of names, instead of an object, and is recorded as the subject. Without this
   * flag, a string input is a caller's mistake that may contain a password, so it is not recorded.
   */
  readonly isBare?: true;
}

/**
 * Identifies what was changed. A large commit is split into several strings, so that none of its changes is truncated.
 */
export type AuditSubject = string | readonly string[];

/**
 * Maximum length of one subject string of a commit. At this length, even the largest commit does not fill a node's
 * audit log.
 */
export const subjectPartMax = 2000;

const fullCommitsByView = new WeakMap<object, object>();

/**
 * Returns `tenantView`, the form of a commit that is shown to a tenant, and remembers the `fullCommit` behind it. The
 * audit log is for the operator, so `findSubject` records `fullCommit` when it gets `tenantView` as a result.
 */
export function withFullCommit<Shown extends object>(tenantView: Shown, fullCommit: object): Shown {
  fullCommitsByView.set(tenantView, fullCommit);
  return tenantView;
}

/** Whether a request belongs to the part of the audit log that cannot evict the changes of administrators. */
export function isFrequentRequest({ isFrequent, isPaged }: AuditRule, input: unknown): boolean {
  return isFrequent === true || (isPaged === true && fieldToText(input, 'after') !== '');
}

/** Returns the audit subject of an operation, from its input or its result. */
export function findSubject(rule: AuditRule, input: unknown, result: unknown, targetNode?: string): AuditSubject {
  const { subject, isCommit, isBare } = rule;
  if (isCommit === true && readField(result, 'dryRun') === true) return 'dry run';
  if (isCommit === true && isRecord(result)) return commitToSubject(fullCommitsByView.get(result) ?? result);
  const isInputSubject = isBare === true && (typeof input !== 'object' || Array.isArray(input));
  const values = isInputSubject
    ? [input]
    : subject.map((field) => (field === 'at' ? targetNode : readSubject(input, field)));
  const text = joinStrings(values.flat());
  if (text !== '' || isCommit !== true) return text;
  // The commit was rejected, so there is no result. Its documents may be unreadable or contain passwords, so only their
  // file names are recorded.
  const files = joinStrings([input].flat().map((source) => readField(source, 'file')));
  return files.slice(0, subjectPartMax) || 'resources';
}

function joinStrings(values: readonly unknown[]): string {
  return values.filter((value) => typeof value === 'string' && value !== '').join(' ');
}

/** Returns the action with its `{field}` placeholders replaced by values of the input. */
export function findAction({ action }: AuditRule, input: unknown): string {
  return action.replaceAll(/\{(\w+)\}/g, (_all, field: string) => fieldToText(input, field));
}

/** Converts a field of an unvalidated input to a string. */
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
    .map((change) => `${fieldToText(change, 'action')} ${fieldToText(change, 'id')}`);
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
  return [...parts, part || 'no change'].map((text) => head + text);
}
