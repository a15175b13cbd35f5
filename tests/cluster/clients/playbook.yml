# Every task but the two queries changes something on a new host, and none does on a second run.
# The variable `image` names an image with busybox, `address` is the host's, and `docker` is the path of that CLI.
- hosts: localhost
  gather_facts: false
  tasks:
    - community.docker.docker_swarm: {state: present, advertise_addr: "{{ address }}", task_history_retention_limit: 3}
    - community.docker.docker_node_info: {self: true}
      register: own
    - community.docker.docker_node: {hostname: "{{ own.nodes[0].ID }}", labels: {zone: a}}
    - community.docker.docker_network: {name: back, driver: overlay, attachable: true, labels: {tier: back}}
    - community.docker.docker_volume: {name: data, labels: {tier: back}}
    - community.docker.docker_secret: {name: key, data: sesame}
    - community.docker.docker_config: {name: motd, data: hello}
    - community.docker.docker_swarm_service:
        name: web
        image: "{{ image }}"
        command: [sleep, "1000"]
        env: {GREETING: hello}
        replicas: 1
        networks: [back]
        publish: [{published_port: 8088, target_port: 8080}]
        mounts: [{type: volume, source: data, target: /data}]
        secrets: [{secret_name: key}]
        configs: [{config_name: motd, filename: /motd}]
        limits: {memory: 64M}
        placement: {constraints: [node.labels.zone == a]}
        restart_config: {condition: on-failure, delay: 1s}
        update_config: {parallelism: 1, order: stop-first}
        stop_grace_period: 1s
    - community.docker.docker_container:
        name: single
        image: "{{ image }}"
        command: [sleep, "1000"]
        env: {GREETING: hello}
        published_ports: ["8089:8080"]
        volumes: ["data:/data:ro"]
        restart_policy: unless-stopped
        memory: 64M
        stop_timeout: 1
    - community.docker.docker_stack:
        name: shop
        resolve_image: never
        docker_cli: "{{ docker | default(omit) }}"
        compose:
          - version: "3.9"
            services:
              app: {image: "{{ image }}", command: [sleep, "1000"], stop_grace_period: 1s}
    - community.docker.docker_swarm_info: {nodes: true, services: true}
      register: info
      failed_when: info.nodes | length != 1 or info.services | map(attribute='Name') | sort != ['shop_app', 'web']
