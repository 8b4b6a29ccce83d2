/** The socket of a shared data directory. Only a process with `shared` loads this module, and with it HTTP/2. */
export { SharedDataDir, SocketPath } from '@quorate/runtime';
