export { awaitsStrict } from '../replication-settings.js';
