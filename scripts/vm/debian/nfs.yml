# When it gets its stop signal, this service still needs the network and its NFS volume.
services:
  writer:
    image: 127.0.0.1:5000/postgres:test
    volumes: ["share:/share"]
    stop_signal: SIGUSR1
    stop_grace_period: 1m
    command:
      - sh
      - -c
      - |
        trap 'sleep 5; printf "GET /parts HTTP/1.0\r\n\r\n" | nc -w 5 192.0.2.2 80 > /share/stopped; exit' USR1
        echo started >> /share/starts
        while :; do sleep 1; done

volumes:
  share:
    driver_opts: {type: nfs, device: ":/srv/share", o: "addr=192.0.2.1,nfsvers=4"}
