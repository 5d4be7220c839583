properties:
  # A simulated load balancer. Change it to haproxy, traefik, aws/BALANCER or hetzner/BALANCER.
  - L4Plugin: simulator/lb1
    Routes:
      # Clients connect to LoadBalancerPort. Set Port to the port on which the members listen.
      - {LoadBalancerPort: 80, LoadBalancerProtocol: http, Port: 80, Protocol: http}
    Backends:
      Groups: [group/NAME] # the healthy members of these groups get the requests
options:
  DrainTimeout: 5s # set this to the duration of your longest request
