export type { ClusterConfig } from '../node-resources.ts';
