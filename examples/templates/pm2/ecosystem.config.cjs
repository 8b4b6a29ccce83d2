module.exports = {
  apps: [
    {
      name: 'tickets',
      script: 'src/main.ts',
      interpreter: 'node',
      // PM2 only logs unhandled rejections, so a process whose store fails to open would never exit and restart.
      node_args: '--unhandled-rejections=strict',
      restart_delay: 1_000,
      // The data directory is relative to this one.
      cwd: __dirname,
      // The store changes its files even when idle, so `watch: true` would otherwise restart in a loop.
      ignore_watch: ['data', 'node_modules'],
      exec_mode: 'cluster',
      instances: 4,
      // A reload stops an old process only once its replacement is serving.
      wait_ready: true,
      listen_timeout: 30_000,
      // Time to finish requests and close the store before PM2 sends SIGKILL.
      kill_timeout: 15_000,
    },
  ],
};
