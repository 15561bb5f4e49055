export { awaitsStrict } from '../replication-settings.ts';
