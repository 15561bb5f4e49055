import { ClusterError } from '../../../core/errors.js';
import type { RuleStep, RuleValue } from '../api.js';
import { createAction, selectedValue, servicesOf } from './step-parts.js';

/** `set`: writes an entry of a shared map. `null` deletes the entry. */
export const set: RuleStep<SetSettings> = {
  read: (field): SetSettings => {
    const fields = field.fields('a map with map, key and value', ['map', 'key', 'value', 'ttl']);
    return {
      name: fields.required('map').literal('the name of a shared map'),
      key: fields.required('key').expression('an expression that gives the key, such as device'),
      value: fields.optional('value')?.value(),
      ttlMs: fields.optional('ttl')?.duration('how long the entry stays, such as 1h'),
    };
  },
  compile: (settings, context) => {
    const map = servicesOf(context).map(settings.name);
    const options = settings.ttlMs === undefined ? {} : { ttlMs: settings.ttlMs };
    return createAction('set', async (message) => {
      const key = settings.key(message);
      if (typeof key !== 'string' && typeof key !== 'number') {
        throw new ClusterError('handler-failed', `the key for the map ${settings.name} is neither text nor number`);
      }
      const value = (settings.value === undefined ? selectedValue(context, message) : settings.value(message)) ?? null;
      await (value === null ? map.delete(String(key)) : map.set(String(key), value, options));
      return value;
    });
  },
};

interface SetSettings {
  readonly name: string;
  readonly key: RuleValue;
  readonly value: RuleValue | undefined;
  readonly ttlMs: number | undefined;
}
