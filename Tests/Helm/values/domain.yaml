# A public server that begins with a backup.
domain: piko.example.com
acme: {acceptTerms: true, email: ops@example.com, directory: "https://ca.example.com:9000/directory", caSecretName: roots}
restore: true
