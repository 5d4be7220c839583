      # Keeps the Swarm's join token out of the user data. The machines need Debian or Ubuntu, and must reach the address that a
      # manager advertises, so `infrakit dev` cannot boot them.
      BootService: {}
