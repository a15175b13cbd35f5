# Backs the shop's volumes up to a backup target, from which one command restores everything on a new host.
#
#   swarm backup target create offsite s3:https://s3.example.com/shop-backups
#   swarm stack deploy --build -c compose/shop/compose.yml -c compose/shop/offsite.yml shop

volumes:
  data:
    x-backup:
      target: offsite
      schedule: "@hourly"
      keep: {hourly: 24, daily: 14}
      # Starts a server on the restored copy, and reads every table.
      verify: |
        data=$$(dirname "$$(find /var/lib/postgresql/data -maxdepth 2 -name PG_VERSION)")
        rm -f "$$data/postmaster.pid"
        echo 'local all all trust' > "$$data/pg_hba.conf"
        su -s /bin/sh -c "PATH=$$PATH pg_ctl start --wait --timeout 600 -D $$data -o '-k /tmp'" "$$(stat -c %U "$$data")"
        pg_dump --host /tmp --username shop > /dev/null
  backups:
    x-backup: {target: offsite, mode: live}
