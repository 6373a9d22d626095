tag: 1
replicas: 1
greeting: hello
service: true
