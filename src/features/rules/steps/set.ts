import type { Resolved } from '../../../config/field.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { RuleStep } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { setFields } from '../options.ts';
import { createAction, selectedValue, servicesOf } from './step-parts.ts';

/** `set`: writes an entry of a shared map. `null` deletes the entry. */
export const set: RuleStep<Resolved<typeof setFields>> = {
  read: (field: FileField) => field.read(setFields),
  compile: (settings, context) => {
    const map = servicesOf(context).map(settings.map);
    const options = settings.ttl === undefined ? {} : { ttlMs: settings.ttl };
    return createAction('set', async (message) => {
      const key = settings.key(message);
      if (typeof key !== 'string' && typeof key !== 'number') {
        throw new ClusterError('handler-failed', `the key for the map ${settings.map} is neither text nor number`);
      }
      const value = (settings.value === undefined ? selectedValue(context, message) : settings.value(message)) ?? null;
      await (value === null ? map.delete(String(key)) : map.set(String(key), value, options));
      return value;
    });
  },
};
