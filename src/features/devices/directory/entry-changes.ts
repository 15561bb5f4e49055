import type { DeviceEntry } from '../api.ts';
import { secretNamesOf } from './sealed-secrets.ts';

/** The names of the fields in which two entries differ, such as `labels.site`. */
export function listEntryChanges(before: DeviceEntry | undefined, after: DeviceEntry): readonly string[] {
  const named = (['labels', 'settings', 'secrets'] as const).flatMap((part) => {
    const [old, now] = [toJsonStrings(before?.[part]), toJsonStrings(after[part])];
    const names =
      part === 'secrets'
        ? secretNamesOf({ ...before?.secrets, ...after.secrets })
        : [...new Set([...old.keys(), ...now.keys()])];
    return names.filter((name) => old.get(name) !== now.get(name)).map((name) => `${part}.${name}`);
  });
  return [...(['parent', 'disabled'] as const).filter((field) => before?.[field] !== after[field]), ...named];
}

function toJsonStrings(fields: object = {}): ReadonlyMap<string, string> {
  return new Map(Object.entries(fields).map(([name, value]) => [name, JSON.stringify(value)]));
}
