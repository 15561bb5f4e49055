import { readDocument } from '../../config/read.ts';
import { ClusterError } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { findTenant, toClusterName } from '../../base/tenant-names.ts';
import type { ResourceDocument } from '../../host/resource-kind.ts';
import { selectsNodes } from '../../state/resources/api/open-document.ts';
import { toName } from '../devices/api/device-names.ts';
import type { RolloutSettings, Wave } from './machine/rollout-head.ts';
import { rolloutResource } from './options.ts';

/** Reads a document of the kind `rollout`. Throws `invalid-options`. */
export function documentToSettings(document: ResourceDocument): RolloutSettings {
  const { name, tenant, revision = 0 } = document;
  if (selectsNodes(document)) {
    throw new ClusterError('invalid-options', 'nodes: every node can lead a rollout, so remove this field');
  }
  const { labels = {}, failedMax, ...options } = readDocument(rolloutResource, document);
  for (const field of ['product', 'file'] as const) {
    if (findTenant(options[field]) === undefined) continue;
    throw optionError(field, 'give a name that does not begin with tenant--', options[field]);
  }
  const product = toClusterName(tenant, options.product);
  return {
    ...options,
    name,
    revision,
    product,
    labels,
    devices: options.devices?.map((id) => toName({ product, id })),
    file: toClusterName(tenant, options.file),
    sha256: options.sha256?.toLowerCase(),
    title: options.title ?? options.file,
    property: options.property ?? (options.protocol === 'thingsboard' ? 'current_fw_version' : 'firmware'),
    waves: readWaves(options.waves),
    failedPercentMax: Number.parseFloat(failedMax),
    hours: options.hours === undefined ? undefined : readHours(options.hours),
  };
}

function readWaves(sizes: readonly string[]): readonly Wave[] {
  const waves = sizes.map((text): Wave => {
    if (text === 'all') return { percent: 100 };
    return text.endsWith('%') ? { percent: Number.parseFloat(text) } : { count: Number(text) };
  });
  const last = { percent: 0, count: 0 };
  for (const wave of waves) {
    const [unit, size] = 'count' in wave ? (['count', wave.count] as const) : (['percent', wave.percent] as const);
    if (size <= last[unit] || last.percent === 100) {
      throw optionError('waves', 'give growing sizes, because each includes the waves before it', sizes.join(', '));
    }
    last[unit] = size;
  }
  return last.percent === 100 ? waves : [...waves, { percent: 100 }];
}

function readHours(text: string): RolloutSettings['hours'] {
  const [fromHour = 0, fromMinute = 0, toHour = 0, toMinute = 0] = text.split(/[:-]/).map(Number);
  const [from, to] = [fromHour * 60 + fromMinute, toHour * 60 + toMinute];
  if (from === to) throw optionError('hours', 'give two different times', text);
  return { from, to };
}
