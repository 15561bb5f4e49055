import { fileStreamPrefix } from '../file-names.ts';

/** Name prefix of the streams in which an edge caches files of its hub. Losing one only costs another transfer. */
export const hubCacheStreamPrefix: string = `${fileStreamPrefix}-of-hub.`;
