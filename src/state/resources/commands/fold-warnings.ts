/**
 * Finds the cause among the warnings of `scalebus status`. One fault, such as full disks, raises many warnings on every
 * node, and most of their remedies do not help then. Warnings are recognized by their subjects.
 */
import type { Concern } from '../../../host/node-health.ts';
import type { NodeReport } from '../api.ts';

/** A warning with all the nodes that report it. */
export interface SharedWarning extends Concern {
  readonly nodes: readonly string[];
}

/** The warnings of one fault, and those that it probably causes. */
export interface Cause {
  readonly warnings: readonly SharedWarning[];
  readonly consequences: readonly SharedWarning[];
}

/** A kind of fault. It is present if one of the warnings with its `subject` has the given `kind`. */
interface FaultKind {
  readonly subject: RegExp;
  readonly kind: Concern['kind'];
  /** The subjects of the warnings that it can cause. */
  readonly causes: RegExp;
  /** Finds further consequences among `others`, which their subjects alone do not identify. */
  readonly findMore?: (
    faults: readonly SharedWarning[],
    others: readonly SharedWarning[],
    reports: readonly NodeReport[],
  ) => readonly SharedWarning[];
}

const needsRegistry = 'session with the registry$|reports of devices$|MQTT broker$|copies$|streams$|keys of |stream ';
const needsDisk = 'voter |(the \\S+ of )?(stream|history|bridge|rule) ';
/** A voter that the others get no response from. One that reports its own failure has its name as the subject. */
const silentVoter = /^voter \S+:\d+$/;
/** The warning about secrets that waits only for the listed nodes, which have no link. */
const unlinkedNodes = /^it is not known whether they are encrypted with the data key \w+ on (.+)$/;
/** The warning that fewer nodes run than the data should have replicas, with that number and their names. */
const tooFewNodes = / (\d+) replicas, but the only nodes that run with a data directory are: (.+)\.$/;
/** The warning about a voter that responds, but not at its address. */
const undialableVoter = /^It votes over a connection that it has opened/;

/** The faults, each before those that it can cause: full disks, a registry without a majority, a degraded node. */
const faultKinds: readonly FaultKind[] = [
  { subject: /^disk of node /, kind: 'stopped', causes: new RegExp(`^(${needsRegistry}|${needsDisk})`) },
  { subject: silentVoter, kind: 'stopped', causes: new RegExp(`^(${needsRegistry})`) },
  { subject: /^node \S+$/, kind: 'at-risk', causes: /^copies$/, findMore: findSignsOfAbsence },
];

/** Returns the causes, and the reports without the warnings that these contain. */
export function foldWarnings(reports: readonly NodeReport[]): {
  readonly causes: readonly Cause[];
  readonly reports: readonly NodeReport[];
} {
  // A loss stays when its cause has passed, and has a remedy of its own.
  let remaining = mergeWarnings(reports).filter(({ kind }) => kind !== 'lost');
  const causes: Cause[] = [];
  const folded = new Set<string>();
  for (const fault of faultKinds) {
    const warnings = remaining.filter(({ subject }) => fault.subject.test(subject));
    if (!warnings.some(({ kind }) => kind === fault.kind)) continue;
    const consequences = [
      ...withoutUnexplainedVoters(remaining.filter(({ subject }) => fault.causes.test(subject))),
      ...(fault.findMore?.(warnings, remaining, reports) ?? []),
    ];
    for (const warning of [...warnings, ...consequences]) folded.add(keyOf(warning));
    remaining = remaining.filter((one) => !folded.has(keyOf(one)));
    causes.push({ warnings: withoutRepeats(warnings), consequences });
  }
  const withoutFolded = (report: NodeReport): NodeReport => ({
    ...report,
    concerns: report.concerns?.filter((one) => !folded.has(keyOf(one))) ?? [],
  });
  return { causes, reports: reports.map(withoutFolded) };
}

/** If more voters are silent than report a failure of their own, one of them is down, which needs its own remedy. */
function withoutUnexplainedVoters(warnings: readonly SharedWarning[]): readonly SharedWarning[] {
  const voters = [...new Set(warnings.map(({ subject }) => subject))].filter((one) => one.startsWith('voter '));
  const silentCount = voters.filter((subject) => silentVoter.test(subject)).length;
  const failedCount = voters.length - silentCount;
  return silentCount <= failedCount ? warnings : warnings.filter(({ subject }) => !silentVoter.test(subject));
}

/**
 * Finds the warnings that take a degraded node for one that is down or cut off. A voter that does not respond is never
 * among them: its warning has only an address, which may be that of a dead node.
 */
function findSignsOfAbsence(
  faults: readonly SharedWarning[],
  others: readonly SharedWarning[],
  reports: readonly NodeReport[],
): readonly SharedWarning[] {
  const degraded = faults.map(({ subject }) => subject.slice('node '.length));
  const isOneAbsent = degraded.some((name) =>
    reports.every(({ node, state }) => node !== name || state === 'unreachable'),
  );
  return others.filter(({ message }) => {
    if (undialableVoter.test(message)) return isOneAbsent;
    const [, copies, running] = tooFewNodes.exec(message) ?? [];
    if (running !== undefined) return new Set([...running.split(', '), ...degraded]).size >= Number(copies);
    const unlinked = unlinkedNodes.exec(message)?.[1]?.split(', ');
    return unlinked?.every((name) => degraded.includes(name)) === true;
  });
}

/**
 * Keeps one warning of each kind and subject. Several nodes can report the same fault with different numbers, and those
 * of the affected node are the newest.
 */
function withoutRepeats(warnings: readonly SharedWarning[]): readonly SharedWarning[] {
  const chosen = new Map<string, SharedWarning>();
  for (const warning of warnings) {
    const key = `${warning.kind} ${warning.subject}`;
    if (!chosen.has(key) || warning.nodes.some((node) => warning.subject === `node ${node}`)) chosen.set(key, warning);
  }
  return [...chosen.values()];
}

function mergeWarnings(reports: readonly NodeReport[]): readonly SharedWarning[] {
  const merged = new Map<string, SharedWarning>();
  for (const { node, concerns = [] } of reports) {
    for (const warning of concerns) {
      merged.set(keyOf(warning), { ...warning, nodes: [...(merged.get(keyOf(warning))?.nodes ?? []), node] });
    }
  }
  return [...merged.values()];
}

function keyOf({ kind, subject, message }: Concern): string {
  return `${kind}\n${subject}\n${message}`;
}
