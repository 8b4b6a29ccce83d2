/** The HTTP/2 server of a shared data directory. Only a thread that may run its member loads this module. */
export { serveH2 } from '@quorate/rpc';
