/**
 * The pure logic of device secrets, such as `password` and `accessToken`: issuing one during provisioning, marking it
 * as used, rotating it, and checking a login against current and old ones. In provisioning, a device presents the
 * shared secret of its product and gets one of its own. It may repeat that until it has first used the new secret, in
 * case the response was lost. The state that all this needs is stored in a note beside each secret.
 */

/** The plaintext secrets of a device by name, including their notes (`SecretNote`). */
export type SecretMap = Readonly<Record<string, string>>;

/**
 * The period after a rotation in which the old secret is still valid. `sinceMs` is the time of the rotation. At
 * `untilMs`, clients that logged in with a secret issued before `sinceMs` are disconnected.
 */
export interface Overlap {
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** A secret that was replaced by a rotation, and stays valid until its overlap ends. */
export interface OldSecret {
  readonly secret: string;
  readonly sinceMs: number;
  readonly overlap: Overlap;
}

/**
 * Metadata of a secret that was issued or rotated. It is stored as an additional secret, so it is encrypted, merged
 * and persisted like one.
 */
interface SecretNote {
  /**
   * The secret that the note describes. The note is ignored if the stored secret differs, as when `put` has replaced
   * it.
   */
  readonly secret: string;
  readonly sinceMs: number;
  readonly old?: readonly OldSecret[];
  /**
   * Set on a provisioned secret until the first login with it. It records the device's online state at the time of
   * issue, against which `findProvisioningRefusal` detects a later login.
   */
  readonly unused?: { readonly version: number; readonly wasOnline: boolean };
}

/** The parts of a device's record in the directory that the functions in this file need. */
export interface SecretRecord {
  /** What an operator has registered for the device. Undefined for an unregistered device. */
  readonly entry?: { readonly secrets?: SecretMap; readonly parent?: string; readonly disabled?: boolean } | undefined;
  /**
   * The last online state that a node has reported for the device. `version` grows with each connect and disconnect.
   * `session` is the version at which the current connection began, and is undefined while the device is disconnected.
   */
  readonly claim?: { readonly version: number; readonly session?: number | undefined } | undefined;
}

/** A change of one secret. Every change is idempotent. */
export type SecretChange = { readonly name: string; readonly secret: string } & (
  | { readonly kind: 'issue'; readonly nowMs: number }
  | { readonly kind: 'use' }
  | { readonly kind: 'rotate'; readonly overlap: Overlap; readonly nowMs: number }
);

/** Max old secrets of one name that can be valid at the same time. */
const oldSecretsMax = 4;
/** Suffix that turns the name of a secret into the name of its note. User-given names never contain a NUL. */
const noteSuffix = '\0note';

/** Returns all secrets after a change, or the reason for refusing the change. */
export function changeSecrets(record: SecretRecord, change: SecretChange): SecretMap | string {
  const { entry, claim: connectionState } = record;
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
  // What remains is `issue`. A repeated request with the same secret changes nothing.
  if (note?.secret === secret) return secrets;
  const unused = { version: connectionState?.version ?? 0, wasOnline: connectionState?.session !== undefined };
  // Start from an empty map, which drops earlier unused secrets. Otherwise someone who knows the product's secret could
  // request a password and also a token, and keep one of them valid after the real device has been provisioned.
  return findProvisioningRefusal(record) ?? withNote({}, name, { secret, sinceMs: change.nowMs, unused });
}

/** Returns the reason why a device cannot be provisioned with the secret of its product, or `undefined` if it can. */
export function findProvisioningRefusal({ entry = {}, claim: connectionState }: SecretRecord): string | undefined {
  if (entry.disabled === true) return 'it is disabled';
  if (entry.parent !== undefined) return 'it sits behind a parent';
  const { secrets = {} } = entry;
  const isUnused = (name: string): boolean => {
    const unused = findNote(secrets, name)?.unused;
    // A stored note can still have `unused` after a login at an earlier release. So the secret also counts as used if
    // the device's online state has changed since it was issued. If the device was online at that time, its disconnect
    // changes the state too, so only a new connection counts.
    const currentVersion = unused?.wasOnline === true ? connectionState?.session : connectionState?.version;
    return unused !== undefined && (currentVersion ?? 0) <= unused.version;
  };
  return Object.keys(withoutNotes(secrets)).every(isUnused) ? undefined : 'it has a secret of its own';
}

/** The result of a successful check of a login's secret. */
export interface VerifiedSecret {
  /** When the secret was issued. Undefined if that is unknown, or if no secret name was given. */
  readonly sinceMs: number | undefined;
  /** Set if the login used an old secret. */
  readonly overlap?: Overlap;
  /** The change that marks the secret as used. The login is valid only after it has been applied. */
  readonly use?: SecretChange | undefined;
}

/**
 * Checks the credentials of a login, and returns `undefined` if they match no valid secret. `verify` compares them with
 * a set of secrets. It is called with the current secrets, and then once for each old secret that is still valid, which
 * takes the place of the secret that replaced it. `name` is the secret that `verify` reads, if it reads only one.
 */
export function verifyLoginSecret(
  secrets: SecretMap,
  verify: (secrets: SecretMap) => boolean,
  name: string | undefined,
  nowMs: number,
): VerifiedSecret | undefined {
  const currentSecrets = withoutNotes(secrets);
  const names = name === undefined ? Object.keys(currentSecrets) : [name];
  if (verify(currentSecrets)) {
    const notes = names.map((secretName) => [secretName, findNote(secrets, secretName)] as const);
    const [unusedName, unusedNote] = notes.find(([, note]) => note?.unused !== undefined) ?? [];
    const use =
      unusedNote && unusedName !== undefined
        ? ({ kind: 'use', name: unusedName, secret: unusedNote.secret } as const)
        : undefined;
    return { sinceMs: name === undefined ? undefined : notes[0]?.[1]?.sinceMs, use };
  }
  for (const secretName of names) {
    const old = listOldSecrets(secrets, secretName, nowMs).find(({ secret }) =>
      verify({ ...currentSecrets, [secretName]: secret }),
    );
    if (old !== undefined) return { sinceMs: name === undefined ? undefined : old.sinceMs, overlap: old.overlap };
  }
  return undefined;
}

/** Returns the old secrets of a name that are still valid. */
export function listOldSecrets(secrets: SecretMap, name: string, nowMs: number): readonly OldSecret[] {
  return (findNote(secrets, name)?.old ?? []).filter(({ overlap }) => nowMs < overlap.untilMs);
}

/**
 * Extends a user's change of secrets, so that it also removes the note of each secret that it replaces. In a change, an
 * empty string removes an entry.
 */
export function withRemovedNotes(current: SecretMap = {}, change: SecretMap = {}): SecretMap {
  const replaced = Object.keys(change).filter((name) => change[name] !== current[name] && name + noteSuffix in current);
  return { ...change, ...Object.fromEntries(replaced.map((name) => [name + noteSuffix, ''])) };
}

/**
 * Rotates a secret under every name that has the same value. An import uses one string as both password and token, and
 * the old secret would otherwise stay valid under its other name.
 */
function rotateAll(secrets: SecretMap, change: SecretChange & { readonly kind: 'rotate' }): SecretMap | string {
  const others = Object.keys(withoutNotes(secrets)).filter((name) => name !== change.name);
  let changed = rotate(secrets, change);
  for (const name of others.filter((other) => secrets[other] === secrets[change.name])) {
    if (typeof changed !== 'string') changed = rotate(changed, { ...change, name });
  }
  return changed;
}

function rotate(secrets: SecretMap, change: SecretChange & { readonly kind: 'rotate' }): SecretMap | string {
  const { name, secret, overlap, nowMs } = change;
  const currentSecret = Object.hasOwn(secrets, name) ? secrets[name] : undefined;
  if (currentSecret === undefined) return `it has no secret ${name}: give it one with device put`;
  if (currentSecret === secret) return secrets;
  const sinceMs = findNote(secrets, name)?.sinceMs ?? 0;
  if (overlap.sinceMs <= sinceMs) return 'its secret has just been changed: try again';
  // When the new overlap ends, all clients with an earlier secret are disconnected, including those of previous
  // rotations. No previous overlap may therefore last longer than the new one.
  const stillValidSecrets = listOldSecrets(secrets, name, nowMs)
    .filter((old) => old.secret !== secret && nowMs < overlap.untilMs)
    .map((old) =>
      old.overlap.untilMs > overlap.untilMs ? { secret: old.secret, sinceMs: old.sinceMs, overlap } : old,
    );
  if (stillValidSecrets.length >= oldSecretsMax) {
    return `${oldSecretsMax} old secrets still count: wait, or rotate without an overlap`;
  }
  const old = [...stillValidSecrets, { secret: currentSecret, sinceMs, overlap }].filter(
    (oldSecret) => nowMs < oldSecret.overlap.untilMs,
  );
  return withNote(secrets, name, { secret, sinceMs: overlap.sinceMs, old });
}

function withNote(secrets: SecretMap, name: string, note: SecretNote): SecretMap {
  return { ...secrets, [name]: note.secret, [name + noteSuffix]: JSON.stringify(note) };
}

function withoutNotes(secrets: SecretMap): SecretMap {
  if (!Object.keys(secrets).some(isNoteName)) return secrets;
  return Object.fromEntries(Object.entries(secrets).filter(([name]) => !isNoteName(name)));
}

/** Whether an entry among the secrets is a note. */
export function isNoteName(name: string): boolean {
  return name.endsWith(noteSuffix) && name !== noteSuffix;
}

function findNote(secrets: SecretMap, name: string): SecretNote | undefined {
  const text = secrets[name + noteSuffix];
  // Only nodes write notes, so the JSON needs no validation.
  const note: SecretNote | undefined = text === undefined ? undefined : JSON.parse(text);
  return note?.secret === secrets[name] ? note : undefined;
}
