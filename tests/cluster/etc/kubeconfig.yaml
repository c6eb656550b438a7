apiVersion: v1
kind: Config
clusters:
  - name: test
    cluster: {server: "https://10.0.0.1:6443", certificate-authority: /var/lib/cluster/etc/cert.pem}
users:
  - name: admin
    user: {client-certificate: /var/lib/cluster/etc/cert.pem, client-key: /var/lib/cluster/etc/key.pem}
contexts:
  - name: test
    context: {cluster: test, user: admin, namespace: default}
current-context: test
