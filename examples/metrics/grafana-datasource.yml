apiVersion: 1
datasources:
  - name: Stele
    type: prometheus
    access: proxy
    url: http://127.0.0.1:8080
    jsonData: {httpMethod: POST, timeInterval: 5s, manageAlerts: false}
