# kubernetes.yaml with your image, and with variants. Create the Secret as kubernetes.yaml says, then:
#
#   kubectl apply -k deploy
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - kubernetes.yaml
images:
  - {name: shoal-demo, newName: shoal-demo} # the name in your registry

# To keep the counts even if all pods restart at once, remove the # below.
# components: [snapshots]
