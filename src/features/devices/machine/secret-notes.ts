/** The secrets of a device as plain text, by name, with their notes. */
export type SecretTexts = Readonly<Record<string, string>>;

/** When an old secret ends. Logins with a secret from `sinceMs` on are not affected. */
export interface Overlap {
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** A secret that was rotated, and counts until its overlap ends. */
export interface OldSecret {
  readonly secret: string;
  readonly sinceMs: number;
  readonly overlap: Overlap;
}

/**
 * What is known about a secret that was issued or rotated. It is stored as a further secret, so it is encrypted, merged and kept like one,
 * also by older nodes.
 */
interface SecretNote {
  /** The note is void beside another secret, which an older node may have written. */
  readonly secret: string;
  readonly sinceMs: number;
  readonly old?: readonly OldSecret[];
  /** Nobody has logged in with it. This is the state of the device when it was issued. */
  readonly unused?: { readonly version: number; readonly wasOnline: boolean };
}

/** What the rules need of the record of a device. */
export interface SecretRecord {
  readonly entry?:
    | { readonly secrets?: SecretTexts; readonly parent?: string; readonly disabled?: boolean }
    | undefined;
  readonly claim?: { readonly version: number; readonly session?: number | undefined } | undefined;
}

/** A change of one secret. Each can be repeated. */
export type SecretChange = { readonly name: string; readonly secret: string } & (
  | { readonly kind: 'issue'; readonly nowMs: number }
  | { readonly kind: 'use' }
  | { readonly kind: 'rotate'; readonly overlap: Overlap; readonly nowMs: number }
);

/** Old secrets of one name that can count at the same time. */
const oldMax = 4;
/** No name that a user gives has this character. */
const noteEnd = '\0note';

/** All secrets after a change, or why it is refused. */
export function changeSecrets(record: SecretRecord, change: SecretChange): SecretTexts | string {
  const { entry, claim } = record;
  if (entry === undefined) return 'it is not in the directory';
  const { secrets = {} } = entry;
  const { name, secret } = change;
  const note = findNote(secrets, name);
  if (change.kind === 'use') {
    if (secrets[name] !== secret) return 'its secret was replaced';
    return note === undefined
      ? secrets
      : withNote(secrets, name, { secret, sinceMs: note.sinceMs, old: note.old ?? [] });
  }
  if (change.kind === 'rotate') return rotateAll(secrets, change);
  if (note?.secret === secret) return secrets;
  const unused = { version: claim?.version ?? 0, wasOnline: claim?.session !== undefined };
  // An unused secret goes, so that nobody can collect secrets and use them later.
  return findEnrolRefusal(record) ?? withNote({}, name, { secret, sinceMs: change.nowMs, unused });
}

/** Says why the secret of its product gives a device no secret of its own. */
export function findEnrolRefusal({ entry = {}, claim }: SecretRecord): string | undefined {
  if (entry.disabled === true) return 'it is disabled';
  if (entry.parent !== undefined) return 'it sits behind a parent';
  const { secrets = {} } = entry;
  const isUnused = (name: string): boolean => {
    const unused = findNote(secrets, name)?.unused;
    // An older node admits a login and leaves the note as it is, but the device comes online.
    const seen = unused?.wasOnline === true ? claim?.session : claim?.version;
    return unused !== undefined && (seen ?? 0) <= unused.version;
  };
  return Object.keys(withoutNotes(secrets)).every(isUnused) ? undefined : 'it has a secret of its own';
}

/** What a login has proved. */
export interface Proof {
  /** The age of the secret with the name that was asked for, if that is known. */
  readonly sinceMs: number | undefined;
  /** The login has used an old secret. */
  readonly overlap?: Overlap;
  /** The login counts only after this change. */
  readonly use?: SecretChange | undefined;
}

/** Tries the present secrets, and then each old one in their place. `name` is the secret that `verify` reads, if it reads only one. */
export function findProof(
  secrets: SecretTexts,
  verify: (secrets: SecretTexts) => boolean,
  name: string | undefined,
  nowMs: number,
): Proof | undefined {
  const present = withoutNotes(secrets);
  const names = name === undefined ? Object.keys(present) : [name];
  if (verify(present)) {
    const notes = names.map((one) => [one, findNote(secrets, one)] as const);
    const [unusedName, unused] = notes.find(([, note]) => note?.unused !== undefined) ?? [];
    const use =
      unused && unusedName !== undefined
        ? ({ kind: 'use', name: unusedName, secret: unused.secret } as const)
        : undefined;
    return { sinceMs: name === undefined ? undefined : notes[0]?.[1]?.sinceMs, use };
  }
  for (const one of names) {
    const old = listOld(secrets, one, nowMs).find(({ secret }) => verify({ ...present, [one]: secret }));
    if (old !== undefined) return { sinceMs: name === undefined ? undefined : old.sinceMs, overlap: old.overlap };
  }
  return undefined;
}

/** The old secrets of a name that still count. */
export function listOld(secrets: SecretTexts, name: string, nowMs: number): readonly OldSecret[] {
  return (findNote(secrets, name)?.old ?? []).filter(({ overlap }) => nowMs < overlap.untilMs);
}

/** A change of secrets by a user, which also removes the note of each secret that it replaces. */
export function withRemovedNotes(present: SecretTexts = {}, change: SecretTexts = {}): SecretTexts {
  const replaced = Object.keys(change).filter((name) => change[name] !== present[name] && name + noteEnd in present);
  return { ...change, ...Object.fromEntries(replaced.map((name) => [name + noteEnd, ''])) };
}

/** An import gives one text as the password and as the token. Under its other name, the old secret would never end. */
function rotateAll(secrets: SecretTexts, change: SecretChange & { readonly kind: 'rotate' }): SecretTexts | string {
  const others = Object.keys(withoutNotes(secrets)).filter((name) => name !== change.name);
  let changed = rotate(secrets, change);
  for (const name of others.filter((other) => secrets[other] === secrets[change.name])) {
    if (typeof changed !== 'string') changed = rotate(changed, { ...change, name });
  }
  return changed;
}

function rotate(secrets: SecretTexts, change: SecretChange & { readonly kind: 'rotate' }): SecretTexts | string {
  const { name, secret, overlap, nowMs } = change;
  const present = Object.hasOwn(secrets, name) ? secrets[name] : undefined;
  if (present === undefined) return `it has no secret ${name}: give it one with device put`;
  if (present === secret) return secrets;
  const sinceMs = findNote(secrets, name)?.sinceMs ?? 0;
  if (overlap.sinceMs <= sinceMs) return 'its secret has just been changed: try again';
  // The end of this overlap also ends the connections of older secrets.
  const earlier = listOld(secrets, name, nowMs)
    .filter((old) => old.secret !== secret && nowMs < overlap.untilMs)
    .map((old) =>
      old.overlap.untilMs > overlap.untilMs ? { secret: old.secret, sinceMs: old.sinceMs, overlap } : old,
    );
  if (earlier.length >= oldMax) return `${oldMax} old secrets still count: wait, or rotate without an overlap`;
  const old = [...earlier, { secret: present, sinceMs, overlap }].filter((one) => nowMs < one.overlap.untilMs);
  return withNote(secrets, name, { secret, sinceMs: overlap.sinceMs, old });
}

function withNote(secrets: SecretTexts, name: string, note: SecretNote): SecretTexts {
  return { ...secrets, [name]: note.secret, [name + noteEnd]: JSON.stringify(note) };
}

function withoutNotes(secrets: SecretTexts): SecretTexts {
  if (!Object.keys(secrets).some(isNoteName)) return secrets;
  return Object.fromEntries(Object.entries(secrets).filter(([name]) => !isNoteName(name)));
}

/** Whether a name among the secrets is that of a note. */
export function isNoteName(name: string): boolean {
  return name.endsWith(noteEnd) && name !== noteEnd;
}

function findNote(secrets: SecretTexts, name: string): SecretNote | undefined {
  const text = secrets[name + noteEnd];
  // Only nodes write notes.
  const note: SecretNote | undefined = text === undefined ? undefined : JSON.parse(text);
  return note?.secret === secrets[name] ? note : undefined;
}
